wsgi_app = "django.core.wsgi:get_wsgi_application()"
raw_env = ["DJANGO_SETTINGS_MODULE=settings"]
bind = "127.0.0.1:3000"
threads = 32
keepalive = 75  # the load balancer must close idle connections first, or a request could be lost
graceful_timeout = 5  # seconds for the requests in flight after SIGTERM
control_socket_disable = True  # it would need a writable home directory
