<flow xmlns="http://www.springframework.org/schema/webflow"
      xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance"
      xsi:schemaLocation="http://www.springframework.org/schema/webflow
                          http://www.springframework.org/schema/webflow/spring-webflow.xsd">
  <view-state id="review">
    <transition on="pay" to="booked">
      <evaluate expression="bank.pay()"/>
    </transition>
  </view-state>
  <end-state id="booked" view="externalRedirect:contextRelative:/readyz"/>
</flow>
