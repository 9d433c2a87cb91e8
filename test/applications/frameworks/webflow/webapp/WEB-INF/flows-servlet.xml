<beans xmlns="http://www.springframework.org/schema/beans"
       xmlns:flow="http://www.springframework.org/schema/webflow-config"
       xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance"
       xsi:schemaLocation="
           http://www.springframework.org/schema/beans http://www.springframework.org/schema/beans/spring-beans.xsd
           http://www.springframework.org/schema/webflow-config
           http://www.springframework.org/schema/webflow-config/spring-webflow-config.xsd">
  <flow:flow-executor id="flowExecutor"/>
  <flow:flow-registry id="flowRegistry">
    <flow:flow-location path="/WEB-INF/booking.xml"/>
  </flow:flow-registry>
  <bean class="org.springframework.webflow.mvc.servlet.FlowHandlerMapping" autowire="byName"/>
  <bean class="org.springframework.webflow.mvc.servlet.FlowHandlerAdapter" autowire="byName"/>
  <bean id="bank" class="application.Bank"/>
</beans>
