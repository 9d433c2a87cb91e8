<?xml version="1.0" encoding="UTF-8"?>
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>

  <!--
    This is no module of its parent, because it is useless without the jars that carry the program. make release builds
    those, and writes the published POM, which depends on them.
  -->
  <parent>
    <groupId>klatch</groupId>
    <artifactId>klatch-java</artifactId>
    <version>0.5.0${changelist}</version>
  </parent>
  <artifactId>klatch-test</artifactId>

  <properties>
    <skipTests>false</skipTests>
    <tomcat11.phase>none</tomcat11.phase>
  </properties>

  <dependencies>
    <dependency>
      <groupId>org.junit.jupiter</groupId>
      <artifactId>junit-jupiter</artifactId>
      <version>6.1.3</version>
      <scope>provided</scope>
    </dependency>
    <dependency>
      <groupId>org.springframework</groupId>
      <artifactId>spring-test</artifactId>
      <version>${spring.version}</version>
      <scope>provided</scope>
    </dependency>
  </dependencies>

  <build>
    <plugins>
      <plugin>
        <artifactId>maven-surefire-plugin</artifactId>
        <configuration>
          <systemPropertyVariables>
            <klatchBinary>${project.basedir}/../../../bin/klatch</klatchBinary>
          </systemPropertyVariables>
        </configuration>
      </plugin>
    </plugins>
  </build>

  <profiles>
    <profile>
      <id>lint</id>
      <activation>
        <property>
          <name>!maven.test.skip</name>
        </property>
      </activation>
      <build>
        <plugins>
          <plugin>
            <artifactId>maven-pmd-plugin</artifactId>
            <configuration>
              <rulesets>
                <ruleset>${project.basedir}/../pmd.xml</ruleset>
              </rulesets>
              <testSourceRoots>
                <root>${project.build.testSourceDirectory}</root>
              </testSourceRoots>
            </configuration>
          </plugin>
        </plugins>
      </build>
    </profile>
  </profiles>
</project>
