<Server port="-1">
  <Service name="Catalina">
    <Connector address="${address}" port="${port}" maxThreads="${threads}"
               keepAliveTimeout="-1" maxKeepAliveRequests="-1"/>
    <Engine name="Catalina" defaultHost="localhost" jvmRoute="${route}">
      <Realm className="org.apache.catalina.realm.MemoryRealm"/>
      <Host name="localhost" autoDeploy="false"/>
    </Engine>
  </Service>
</Server>
