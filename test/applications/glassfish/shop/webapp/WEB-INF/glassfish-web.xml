<glassfish-web-app>
  <session-config>
    <session-manager persistence-type="klatch">
      <manager-properties>
        <property name="application" value="shop"/>
      </manager-properties>
    </session-manager>
    <cookie-properties>
      <property name="cookieMaxAgeSeconds" value="3600"/>
    </cookie-properties>
  </session-config>
</glassfish-web-app>
