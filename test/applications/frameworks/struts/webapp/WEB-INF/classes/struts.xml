<!DOCTYPE struts PUBLIC "-//Apache Software Foundation//DTD Struts Configuration 6.0//EN"
    "https://struts.apache.org/dtds/struts-6.0.dtd">
<struts>
  <constant name="struts.action.excludePattern" value="/readyz"/>
  <package name="shop" extends="struts-default">
    <global-results>
      <result name="invalid.token" type="httpheader"><param name="status">410</param></result>
      <result name="bad-request" type="httpheader"><param name="status">405</param></result>
    </global-results>
    <action name="form">
      <result type="freemarker">/WEB-INF/form.ftl</result>
    </action>
    <action name="pay" class="application.Pay">
      <interceptor-ref name="token"/>
    </action>
    <action name="payByPost" class="application.Pay$OnlyByPost">
      <interceptor-ref name="httpMethod"/>
      <interceptor-ref name="token"/>
    </action>
  </package>
</struts>
