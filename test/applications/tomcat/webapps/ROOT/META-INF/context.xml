<Context>
  <!-- The nodes, the token and the CA come from the environment. -->
  <Manager className="klatch.tomcat.KlatchManager" application="test"
           lockPaths="${lockPaths:-/locked}" requestUriIgnorePattern="/style\.css"/>
</Context>
