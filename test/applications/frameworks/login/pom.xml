<?xml version="1.0" encoding="UTF-8"?>
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <parent>
    <groupId>klatch</groupId>
    <artifactId>frameworks</artifactId>
    <version>0</version>
  </parent>
  <artifactId>login</artifactId>
  <packaging>war</packaging>
</project>
