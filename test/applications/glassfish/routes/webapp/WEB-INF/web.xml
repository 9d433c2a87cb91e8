<web-app xmlns="https://jakarta.ee/xml/ns/jakartaee" version="6.1" metadata-complete="true">
  <distributable/>
  <servlet>
    <servlet-name>application</servlet-name>
    <servlet-class>application.ApplicationServlet</servlet-class>
  </servlet>
  <servlet-mapping>
    <servlet-name>application</servlet-name>
    <url-pattern>/</url-pattern>
  </servlet-mapping>
  <security-role>
    <role-name>user</role-name>
  </security-role>
</web-app>
