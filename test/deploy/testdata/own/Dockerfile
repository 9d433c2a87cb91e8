# A user's own application: one JSP, which starts a session like any JSP, and no /readyz.
FROM examples/tomcat
USER 0
RUN cd webapps && rm -r ROOT && mkdir -p ROOT/META-INF \
 && echo '<Context><Manager className="klatch.tomcat.KlatchManager" application="own"/></Context>' \
    >ROOT/META-INF/context.xml \
 && echo '<%= System.getenv("HOSTNAME") %>' >ROOT/index.jsp
USER 1234
