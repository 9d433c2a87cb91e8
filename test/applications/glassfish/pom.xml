<?xml version="1.0" encoding="UTF-8"?>
<!-- The server that make tools installs for make glassfish. Unlike the jar with only the web profile, it runs EJBs. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>klatch</groupId>
  <artifactId>test-glassfish</artifactId>
  <version>0</version>
  <packaging>pom</packaging>

  <dependencies>
    <dependency>
      <groupId>org.glassfish.main.extras</groupId>
      <artifactId>glassfish-embedded-all</artifactId>
      <version>8.0.5</version>
    </dependency>
  </dependencies>
</project>
