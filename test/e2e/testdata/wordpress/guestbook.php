<?php
// A plugin with a REST route to which anyone may POST, like WooCommerce's cart or a contact form.
add_action( 'rest_api_init', fn() => register_rest_route( 'guestbook', 'sign', [
	'methods'             => 'POST',
	'callback'            => fn() => 'signed',
	'permission_callback' => '__return_true',
] ) );
