<Server port="-1">
  <Service name="Catalina">
    <Connector address="127.0.0.1" port="${port}" keepAliveTimeout="-1" maxKeepAliveRequests="-1"/>
    <Engine name="Catalina" defaultHost="localhost" jvmRoute="${route}">
      <Realm className="org.apache.catalina.realm.MemoryRealm"/>
      <Host name="localhost" autoDeploy="false"/>
    </Engine>
  </Service>
</Server>
