vcl 4.1;
# Varnish with its built-in rules.
backend default { .host = "{origin}"; }
