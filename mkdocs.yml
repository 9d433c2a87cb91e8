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
    topics/: 1.5
    operations/: 1.2
    repository/clients/: 0.3
    repository/examples/: 0.3
    repository/test/: 0.2
    repository/CHANGELOG/: 0.2
    repository/CONTRIBUTING/: 0.2
    repository/RELEASING/: 0.2
    contributing/: 0.2
    releases/: 0.2

# The hooks put the files from outside docs/ under repository/.
nav:
  - Start:
      - Home: README.md
      - About klatch: repository/README.md
  - Frameworks:
      - frameworks/spring-boot.md
      - frameworks/spring-session.md
      - frameworks/tomcat.md
      - frameworks/glassfish.md
      - frameworks/express.md
      - Hono and others: frameworks/hono.md
      - frameworks/django.md
      - frameworks/flask.md
      - frameworks/fastapi.md
      - frameworks/python.md
      - frameworks/go.md
      - frameworks/go-adapters.md
  - Topics:
      - topics/sessions.md
      - topics/concurrent-requests.md
      - topics/logins.md
      - topics/cache.md
      - topics/go-cache.md
  - Operations:
      - operations/run.md
      - operations/first-cluster.md
      - operations/docker.md
      - operations/install.md
      - operations/production.md
      - operations/kubernetes.md
      - operations/changing-the-cluster.md
      - operations/upgrade.md
      - operations/stores.md
      - operations/couchbase.md
      - operations/backup.md
      - operations/security.md
      - operations/monitoring.md
      - operations/tenants.md
      - operations/capacity.md
      - operations/troubleshooting.md
  - Modules:
      - modules/redis.md
      - modules/http-cache.md
  - Reference:
      - reference/guarantees.md
      - reference/conflicts.md
      - reference/logins.md
      - reference/settings.md
      - reference/http-api.md
      - reference/benchmarks.md
      - reference/platforms.md
  - Project:
      - repository/CHANGELOG.md
      - Earlier releases:
          - releases/0.4.0.md
          - releases/0.3.0.md
          - releases/0.2.0.md
          - releases/0.1.0.md
      - Security policy: repository/SECURITY.md
      - Contributors:
          - repository/CONTRIBUTING.md
          - contributing/architecture.md
          - contributing/testing.md
          - contributing/extending.md
          - contributing/clients.md
          - contributing/cache-protocol.md
          - contributing/private-details.md
          - repository/RELEASING.md
