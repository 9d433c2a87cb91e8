# WordPress, installed at the root of the host. As a precaution, WooCommerce's carts bypass the cache.

- name: anonymous
  keep-cookies: []
  ignore-no-cache: true
# WordPress sends no lifetime for public pages. The tag lets the last rules purge them all.
- name: pages
  match: {type: [text/html, "*/*xml"]}
  unless: {type: image/*}
  default-ttl: 10m
  stale-while-revalidate: 1m
  stale-if-error: 1h
  tags: wordpress

# Requests that bypass the cache keep their cookies.
- name: users
  match:
    cookie: [wordpress_logged_in_*, wordpress_sec_*, wordpress_rec_*, wp-postpass_*, wp-resetpass-*, comment_author_*,
      woocommerce_items_in_cart, woocommerce_cart_hash, wp_woocommerce_session_*]
  unless: {path: [/wp-includes/*.css, /wp-includes/*.js, /wp-content/themes/*.css, /wp-content/themes/*.js,
    /wp-content/plugins/*.css, /wp-content/plugins/*.js, /wp-content/themes/*.woff2]}
  bypass: true
- name: admin
  match: {path: [/wp-admin/*, /wp-*.php, /wp-*.php/*, /xmlrpc.php*, /wp-json/*, /index.php/wp-json/*]}
  bypass: true
- name: shop
  match: {path: [/cart/*, /checkout/*, /my-account/*, /wc-api/*]}
  bypass: true
- name: actions
  match:
    query: [preview, rest_route, customize_changeset_uuid, unapproved, _wpnonce, add-to-cart, remove_item, wc-ajax,
      wc-api]
  bypass: true

# Forms redirect to the page that they are on, which rarely changes. An approved comment does change its post.
- name: forms
  unless: {path: /wp-comments-post.php}
  invalidate: false

# Any client can send these requests, with any cookie, so each rule looks for proof in the response. The REST API lists
# POST in Allow only for a user who may write. The exceptions keep a request from naming another route or method, in any
# of PHP's spellings. With plain permalinks, the route is always a parameter, so they have no such rule.
- name: publish
  match:
    path: [/wp-json/wp/v2/*, /index.php/wp-json/wp/v2/*]
    status: [200, 201]
    response-header: Allow=*POST*
  unless:
    path: ["*/autosaves", "*/users/*", "*/comments/*"]
    query: ["*route*", "*method*"]
    header: [Content-Type=*form*, X-HTTP-Method-Override=*OPTIONS*]
  purge-tags: wordpress
# The classic editor and the settings redirect here on success. Their forms have no query, which WordPress would repeat
# when it redirects an anonymous client to HTTPS.
- name: publish-classic
  match:
    path: [/wp-admin/post.php, /wp-admin/options.php]
    status: 302
    response-header: ["Location=*/wp-admin/post.php?*message=*", "Location=*/wp-admin/*?*settings-updated=true*"]
  unless: {query: "*", response-header: Location=*redirect_to=*}
  purge-tags: wordpress
