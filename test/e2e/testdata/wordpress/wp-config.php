<?php
define( 'DB_HOST', getenv( 'DATABASE' ) );
define( 'DB_NAME', 'mysql' ); // the only database of a new server
define( 'DB_USER', 'root' );
define( 'DB_PASSWORD', '' );
define( 'WP_HOME', getenv( 'SITE' ) );
define( 'WP_SITEURL', WP_HOME );
define( 'WP_DEFAULT_THEME', 'twentytwentyone' );
define( 'WP_HTTP_BLOCK_EXTERNAL', true );
define( 'DISABLE_WP_CRON', true );
define( 'FORCE_SSL_ADMIN', isset( $_COOKIE['force_ssl'] ) ); // as on a site that redirects to HTTPS
$table_prefix = 'wp_';
require_once ABSPATH . 'wp-settings.php';
