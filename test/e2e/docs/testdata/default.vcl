vcl 4.1;
# The built-in VCL, plus the usual recipes for purging, tracking parameters, compression and failover.
import directors;

backend origin { .host = "{origin}"; .between_bytes_timeout = 2s; }
backend idle { .host = "{idle}"; }
backend busy { .host = "{busy}"; }
backend down { .host = "{down}"; }

sub vcl_init {
  new with_busy = directors.round_robin();
  with_busy.add_backend(busy);
  with_busy.add_backend(origin);
  new with_down = directors.round_robin();
  with_down.add_backend(down);
  with_down.add_backend(origin);
}

sub vcl_recv {
  if (req.url ~ "^/idle/") { set req.backend_hint = idle; }
  if (req.url ~ "^/busy/") { set req.backend_hint = with_busy.backend(); }
  if (req.url ~ "^/down/") { set req.backend_hint = with_down.backend(); }
  set req.url = regsub(regsuball(req.url, "(?<=[?&])(gclid|utm_[a-z]+)=[^&]*&?", ""), "[?&]$", "");
  if (req.method == "PURGE") {
    if (req.http.X-Cache-Tags-Pattern) {
      ban("obj.http.X-Cache-Tags ~ " + req.http.X-Cache-Tags-Pattern);
      return (synth(200));
    }
    return (purge);
  }
}

sub vcl_backend_response {
  if (beresp.status == 503 && bereq.retries == 0 && bereq.url ~ "^/busy/") { return (retry); }
  if (beresp.http.Content-Type ~ "^text/") { set beresp.do_gzip = true; }
}

sub vcl_backend_error {
  if (bereq.retries == 0 && bereq.url ~ "^/down/") { return (retry); }
}
