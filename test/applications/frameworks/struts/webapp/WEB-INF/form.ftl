<form method="post" action="pay.action"><@s.token/></form>
