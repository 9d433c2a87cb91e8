<?xml version="1.0" encoding="UTF-8"?>
<!-- Tomcat's configuration for a container behind a load balancer. Nothing here is specific to klatch. -->
<Server port="-1">
  <!-- On SIGTERM, close the port, and give the requests in flight five seconds. This needs bindOnInit="false". -->
  <Service name="Catalina" gracefulStopAwaitMillis="5000">
    <Connector address="${shop.address:-0.0.0.0}" port="${shop.port:-8080}" bindOnInit="false"/>
    <Engine name="Catalina" defaultHost="localhost">
      <!-- Trusts X-Forwarded-Proto from private addresses, so that cookies are Secure if the browser uses HTTPS. -->
      <Valve className="org.apache.catalina.valves.RemoteIpValve"/>
      <Host name="localhost" autoDeploy="false" createDirs="false" workDir="${java.io.tmpdir}/work">
        <Valve className="org.apache.catalina.valves.ErrorReportValve" showReport="false" showServerInfo="false"/>
      </Host>
    </Engine>
  </Service>
</Server>
