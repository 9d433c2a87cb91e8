<?xml version="1.0" encoding="UTF-8"?>
<Context>
  <!--
    Keeps the sessions in klatch. KLATCH_NODES, KLATCH_TOKEN_FILE and KLATCH_CA in the environment name the cluster.

    application              servers with this name share their sessions; give each application its own
    userAttribute            tells klatch who is logged in, for the list of devices and "log out everywhere"
    requestUriIgnorePattern  these need no session, so they make no call to klatch, and work during an outage
  -->
  <Manager className="klatch.tomcat.KlatchManager"
           application="shop"
           userAttribute="user"
           requestUriIgnorePattern="/readyz|/shop\.css"/>
  <CookieProcessor sameSiteCookies="lax"/>
</Context>
