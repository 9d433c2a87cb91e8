# Build from the repository root, which has klatch's client: docker build -f examples/tomcat/Dockerfile .
FROM maven:3.10.3-eclipse-temurin-25 AS build
WORKDIR /src
COPY clients/java clients/java
RUN mvn -B -q -f clients/java install -Dmaven.test.skip
COPY examples/tomcat examples/tomcat
RUN mvn -B -q -f examples/tomcat package

FROM tomcat:11.0.30-jre25-temurin
# Tomcat then logs only to the console, and writes only to /tmp.
RUN rm conf/logging.properties
ENV CATALINA_TMPDIR=/tmp
COPY --chown=65532:65532 examples/tomcat/server.xml conf/
COPY --from=build /src/clients/java/target/klatch-tomcat-*.jar lib/
COPY --from=build --chown=65532:65532 /src/examples/tomcat/target/ROOT webapps/ROOT
COPY --chown=65532:65532 examples/drain.sh /
USER 65532:65532
CMD ["sh", "/drain.sh", "catalina.sh", "run"]
