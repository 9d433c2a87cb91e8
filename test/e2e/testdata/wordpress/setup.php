<?php
// Installs WordPress with the user "edith", whose password is "secret".
define( 'WP_INSTALLING', true );
function wp_new_blog_notification() {} // would send mail
require __DIR__ . '/wp-load.php';
require ABSPATH . 'wp-admin/includes/upgrade.php';
add_filter( 'pre_http_request', fn() => new WP_Error( 'down' ) ); // the proxies are not up yet
wp_install( 'Tea House', 'edith', 'edith@example.com', true, '', 'secret' );
update_option( 'show_avatars', 0 ); // they come from the internet
update_option( 'moderation_notify', 0 );
update_option( 'comments_notify', 0 );
update_option( 'permalink_structure', '/%postname%/' );
delete_option( 'rewrite_rules' );
echo 'installed';
