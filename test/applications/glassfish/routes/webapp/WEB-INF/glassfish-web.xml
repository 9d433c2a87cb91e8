<glassfish-web-app>
  <session-config>
    <!-- The nodes, the token and the CA come from the environment. -->
    <session-manager persistence-type="klatch">
      <manager-properties>
        <property name="application" value="test"/>
        <property name="lockPaths" value="/locked"/>
        <property name="requestUriIgnorePattern" value="/style\.css"/>
      </manager-properties>
    </session-manager>
  </session-config>
</glassfish-web-app>
