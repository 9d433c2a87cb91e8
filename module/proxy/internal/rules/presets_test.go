package rules

import (
	"testing"
)

func TestPresetsBypassPersonalRequests(t *testing.T) {
	for _, test := range []struct {
		preset, target, field string
		want                  bool
	}{
		{"wordpress", "/", "Cookie: wordpress_test_cookie=1; _ga=1", false},
		{"wordpress", "/wp-content/uploads/a.png", "Accept: */*", false},
		{"wordpress", "/wp-includes/js/a.js?ver=1", "Cookie: wordpress_logged_in_1=a", false},
		{"wordpress", "/", "Cookie: wordpress_logged_in_1=a", true},
		{"wordpress", "/tea/", "Cookie: woocommerce_items_in_cart=1", true},
		{"wordpress", "/wp-admin", "Accept: */*", true},
		{"wordpress", "/wp-login.php/x", "Accept: */*", true},
		{"wordpress", "/?add-to-cart=7", "Accept: */*", true},
		{"nextjs", "/blog", "Cookie: __prerender_bypass=1", true},
		{"nextjs", "/blog", "Cookie: member=1", false},
		{"nextjs", "/blog?_rsc", "Accept: */*", true},
		{"nextjs", "/blog", "Rsc: 1", true},
		{"nextjs", "/_next/data/1/blog.json", "Accept: */*", true},
		{"tracking", "/?gclid=1", "Cookie: _ga=1", false},
	} {
		l := mustParse(t, "- preset: "+test.preset)
		if got := l.Match(request("GET "+test.target, test.field)).Bypass(); got != test.want {
			t.Errorf("%s, %s, %s: Bypass() = %t, want %t", test.preset, test.target, test.field, got, test.want)
		}
	}
}

func TestWordPressPurgesOnlyForEditors(t *testing.T) {
	const json, form = "Content-Type: application/json", "Content-Type: application/x-www-form-urlencoded"
	l := mustParse(t, "- preset: wordpress")
	for _, test := range []struct {
		target, field string
		status        int
		response      string
		want          bool
	}{
		{"/wp-json/wp/v2/posts/7?_locale=user", json, 200, "Allow: GET, POST, PUT, PATCH, DELETE", true},
		{"/index.php/wp-json/wp/v2/posts", json, 201, "Allow: GET, POST", true},
		{"/wp-admin/post.php", form, 302, "Location: http://a/wp-admin/post.php?post=7&action=edit&message=6", true},
		{"/wp-json/wp/v2/posts/7/autosaves", json, 200, "Allow: GET, POST", false},
		// Anonymous clients.
		{"/wp-json/wp/v2/posts", json, 401, "Allow: GET", false},
		{"/wp-json/wp/v2/posts?_envelope", json, 200, "Vary: Origin", false},
		{"/wp-json/wp/v2/posts", "X-HTTP-Method-Override: GET", 200, "Allow: GET", false},
		{"/wp-json/wp/v2/posts?rest_route=/wc/store/cart/add-item", json, 201, "Allow: POST", false},
		{"/wp-json/wp/v2/posts?rest_route%00=/wc/store/cart/add-item", json, 201, "Allow: POST", false},
		{"/?rest_route=/wp/v2/posts&rest_route=/wc/store/cart/add-item", json, 201, "Allow: POST", false},
		{"/wp-admin/post.php?message=6", form, 302, "Location: https://a/wp-admin/post.php?message=6", false},
		{"/wp-json/wp/v2/posts", form, 201, "Allow: POST", false}, // the body can name another route
		{"/wp-admin/post.php", form, 302, "Location: /wp-login.php?redirect_to=/wp-admin/post.php?message=6", false},
	} {
		e := l.Match(request("POST "+test.target, test.field, "Cookie: wordpress_logged_in_1=forged"))
		if got := e.Respond(test.status, header(test.response)).PurgeTags; (got != nil) != test.want {
			t.Errorf("%+v: purged %v", test, got)
		}
	}
}
