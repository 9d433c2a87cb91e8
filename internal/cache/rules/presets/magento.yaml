# Magento 2 with Varnish selected as its caching application. It then marks shareable pages as public.

# Magento derives this cookie from the customer's group, currency and store view. It needs the other cookies too.
- name: context
  unless: {path: [/static/*, /media/*, /pub/static/*, /pub/media/*]}
  key-cookies: X-Magento-Vary
  ignore-no-cache: true
# If the response sets or deletes the cookie, the page is for another context than the request's key.
- name: new-context
  match: {response-header: Set-Cookie=X-Magento-Vary=*}
  unless: {cookie: X-Magento-Vary}
  bypass: true
- name: lost-context
  match: {response-header: Set-Cookie=X-Magento-Vary=deleted*}
  bypass: true
# Pages are public for a day, but a purge cannot reach browsers.
- name: pages
  match: {type: text/html, response-header: Cache-Control=*public*}
  unless: {path: [/static/*, /media/*, /pub/static/*, /pub/media/*]}
  set-response-headers: {Cache-Control: no-cache}
  remove-response-headers: [Expires, Pragma]
  stale-while-revalidate: 5m
  stale-if-error: 1d
- name: assets
  match: {path: [/static/*, /media/*, /pub/static/*, /pub/media/*]}
  keep-cookies: []
  ignore-no-cache: true
- name: private
  match: {path: [/customer/*, /checkout/*, /admin/*, /rest/*, /soap/*, /health_check.php, /pub/health_check.php]}
  bypass: true
- name: graphql
  match: {path: /graphql}
  vary: [X-Magento-Cache-Id, Store, Content-Currency]
  invalidate: false
- name: graphql-customers
  match: {path: /graphql, header: Authorization}
  bypass: true
