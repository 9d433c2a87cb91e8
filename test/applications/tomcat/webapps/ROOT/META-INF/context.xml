<Context>
  <!-- The nodes, the token and the CA come from the environment. -->
  <Manager className="klatch.tomcat.KlatchManager" lockPaths="/locked" requestUriIgnorePattern="/style\.css"/>
</Context>
