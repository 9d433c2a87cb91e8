# make lint runs golangci-lint with this file on all modules. The import rules are a test: test/module/layers_test.go.
version: "2"

run:
  build-tags: [e2e, manual, lint]

linters:
  default: none
  enable: [govet, lll, staticcheck, unused]
  settings:
    govet:
      disable: [inline] # a rewrite for go fix, not a check of go vet
    lll:
      line-length: 120
      tab-width: 4
    staticcheck:
      # Staticcheck's own defaults.
      checks: [all, -QF*, -SA9003, -ST1000, -ST1003, -ST1016, -ST1020, -ST1021, -ST1022, -ST1023]
  exclusions:
    rules:
      # unused does not see that these methods implement the generic interface Records.
      - linters: [unused]
        path: internal/record/
        text: '\[V\]\)?\.(durability|pending|propagate|publish) is unused'
      # Likewise for opaque.Holder.
      - linters: [unused]
        text: '(Ref\[T\]\)\.ref|(field|type) (nodeRef|binding)) is unused'

formatters:
  enable: [gofmt]
  settings:
    gofmt:
      simplify: false

issues:
  max-issues-per-linter: 0
  max-same-issues: 0
