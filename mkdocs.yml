# The manual as a site: make docs. It loads nothing from other hosts.
site_name: klatch
site_dir: bin/site
strict: true
validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn
exclude_docs: |
  *.go
  /site/*.py
extra_css: [site/extra.css]
hooks:
  - docs/site/hooks.py

theme:
  name: material
  font: false
  features: [content.code.copy, navigation.footer, navigation.sections, navigation.tabs, toc.integrate]
  palette:
    - {media: "(prefers-color-scheme)"} # follows the system; otherwise the first visit's scheme would stay
    - {media: "(prefers-color-scheme: light)", scheme: default}
    - {media: "(prefers-color-scheme: dark)", scheme: slate}

plugins:
  - search:
      # Each word of a query is a prefix, and a section scores for every word that starts with it, rare ones the most.
      # Separators are dropped from pages and queries alike, so this pattern matches, in order:
      # - punctuation, and the ending of "session's";
      # - the gap in names such as sessionCreated, or each would count as a rare match for "session";
      # - short words and single digits, or "not" would find "notification";
      # - endings, so that "expired" finds "expires", also within names such as cache_page. The theme's stemmer skips
      #   prefixes, and so every query.
      separator: >-
        [^\w.'<>&]+|_|'\w*|\.(?!\d)|(?<=[Ss]ession|[Rr]equest|[Uu]ser)(?=[A-Z])|\b(?:[Ii]|after|an?|all|any|are|as|at|be|by|[Cc]an|[Dd]o|for|get|[Hh]ow|if|in|[Ii]s|it|me|my|not?|of|on|or|set|the|to|up|use|[Ww]h(?:at|en|ich|o)|with)\b|(?<![\w.])\d(?![\w.])|(?<=\w{4})(?:ing|ed|es|e)(?![a-z])|(?<=\w\w[^isu\W])s(?![a-z])
      fields:
        title: {boost: 4} # by default, "session" in a heading outweighs all other words of a query

markdown_extensions:
  - sane_lists
  - pymdownx.highlight
  - pymdownx.superfences:
      preserve_tabs: true
  - toc:
      permalink: true
      slugify: !!python/object/apply:pymdownx.slugs.slugify {kwds: {case: lower}} # the anchors of a Git host

extra:
  search_boost: # by the start of a page's URL
    questions/: 1.5
    "questions/#": 0.1 # the index repeats every question
    how-to/: 1.2
    repository/clients/node/: 1.2
    design/: 0.3
    repository/examples/: 0.3
    repository/CHANGELOG/: 0.2
    repository/CONTRIBUTING/: 0.2
    contributing/: 0.2
    repository/RELEASING/: 0.2

# The hooks put the files from outside docs/ under repository/.
nav:
  - Start:
      - Home: README.md
      - About klatch: repository/README.md
      - Quick starts:
          - Java: getting-started/java.md
          - Node.js: getting-started/nodejs.md
          - Django: getting-started/python.md
          - Flask: getting-started/flask.md
          - FastAPI: getting-started/fastapi.md
          - Go: getting-started/go.md
          - PHP: getting-started/php.md
          - Docker Compose: getting-started/docker-compose.md
          - getting-started/first-cluster.md
  - Questions:
      - All questions: questions/README.md
      - Logins and logouts:
          - questions/logged-out.md
          - questions/wrong-user.md
          - questions/state-mismatch.md
          - questions/still-logged-in.md
          - questions/log-out-everywhere.md
          - questions/limit-sessions.md
          - questions/active-sessions.md
      - Timeouts:
          - questions/session-timeout.md
          - questions/polling.md
          - questions/remember-me.md
          - questions/timeout-warning.md
          - questions/expiry-listener.md
          - questions/cleanup.md
      - Cookies:
          - questions/cookie-not-set.md
          - questions/payment-redirect.md
          - questions/cookie-attributes.md
          - questions/tabs.md
          - questions/without-cookies.md
      - Session data:
          - questions/inspect-session.md
          - questions/session-id.md
          - questions/outside-a-request.md
          - questions/websockets.md
          - questions/session-values.md
          - questions/session-size.md
          - questions/change-not-saved.md
          - questions/share-sessions.md
      - Caching:
          - questions/stale-cache.md
          - questions/cache-misses.md
          - questions/cache-ttl.md
          - questions/cache-values.md
          - questions/cache-null.md
          - questions/cache-size.md
          - questions/clear-cache.md
          - questions/delete-by-prefix.md
          - questions/cached-page.md
          - questions/list-keys.md
          - questions/stampede.md
          - questions/cache-outage.md
          - questions/counters.md
      - Security:
          - questions/fixation.md
          - questions/rotate-secret-key.md
          - questions/encryption.md
      - Errors:
          - questions/connection-refused.md
          - questions/status-409.md
          - questions/status-503.md
          - questions/status-500.md
          - questions/invalid-class.md
          - questions/php-errors.md
          - questions/slow-requests.md
      - Running klatch:
          - questions/tests.md
          - questions/frameworks.md
          - questions/which-store.md
          - questions/how-many-nodes.md
          - questions/ports.md
          - questions/sticky-sessions.md
          - questions/outages.md
          - questions/maintenance.md
          - questions/split-brain.md
          - questions/regions.md
          - questions/growth.md
          - questions/managed-postgres.md
          - questions/serverless.md
          - questions/upgrade.md
          - questions/go-back.md
  - Frameworks:
      - All frameworks:
          - reference/integrations.md
          - how-to/is-it-working.md
          - reference/concurrent-requests.md
          - reference/reads-and-writes.md
          - how-to/races.md
          - how-to/cache.md
          - A cache on the Redis port: how-to/shared-cache.md
      - Java:
          - Tomcat: how-to/tomcat.md
          - how-to/spring-boot.md
          - how-to/spring-session.md
      - JavaScript:
          - Express: repository/clients/node/README.md
          - Hono and others: how-to/hono.md
      - Python:
          - how-to/django.md
          - how-to/flask.md
          - how-to/fastapi.md
      - Go:
          - how-to/sessions.md
          - how-to/go-applications.md
          - how-to/go-routers.md
          - how-to/session-adapters.md
          - how-to/go-cache.md
          - how-to/go-documents.md
  - Deploying:
      - how-to/install.md
      - how-to/production.md
      - how-to/docker.md
      - how-to/kubernetes.md
      - how-to/high-availability.md
      - how-to/security.md
      - how-to/privacy.md
      - Stores:
          - how-to/embedded-store.md
          - how-to/postgres.md
          - how-to/couchbase.md
          - how-to/etcd.md
  - Operating:
      - how-to/monitoring.md
      - how-to/troubleshooting.md
      - reference/alerts.md
      - how-to/logging-out.md
      - how-to/backup.md
      - how-to/store-migration.md
      - how-to/store-space.md
      - how-to/tenants.md
  - Modules:
      - Redis port:
          - how-to/migrating-from-redis.md
          - reference/redis.md
      - Proxy:
          - how-to/http-cache.md
          - how-to/migrating-from-varnish-or-nginx.md
          - reference/rules.md
          - reference/conformance.md
  - Reference:
      - reference/settings.md
      - reference/guarantees.md
      - reference/session-rules.md
      - reference/stores.md
      - reference/sizing.md
      - reference/benchmarks.md
      - reference/platforms.md
      - reference/compatibility.md
      - Clients:
          - reference/tomcat.md
          - reference/spring-cache.md
          - reference/express.md
          - reference/django.md
          - Python package: repository/clients/python/README.md
          - reference/go-sessions.md
          - reference/http-api.md
          - reference/clients.md
          - contributing/cache-protocol.md
  - Project:
      - repository/CHANGELOG.md
      - repository/SECURITY.md
      - Contributing:
          - repository/CONTRIBUTING.md
          - contributing/structure.md
          - contributing/tests.md
          - contributing/ci.md
          - contributing/client-suites.md
          - contributing/faults.md
          - contributing/extending.md
          - contributing/private-details.md
          - repository/RELEASING.md
      - Design:
          - design/architecture.md
          - design/scaling.md
          - design/performance.md
          - design/decisions.md
