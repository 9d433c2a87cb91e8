package admin

import (
	"os"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"klatch/internal/access"
	"klatch/internal/api"
	"klatch/internal/module"
)

func TestOpenAPIMatchesRoutes(t *testing.T) {
	text, err := os.ReadFile("../../docs/openapi.yaml")
	if err != nil {
		t.Fatal(err)
	}
	type operation struct {
		Security []map[string][]string
	}
	var document struct {
		Paths map[string]map[string]yaml.Node
	}
	if err := yaml.Unmarshal(text, &document); err != nil {
		t.Fatal(err)
	}
	var documented, served []string
	for path, operations := range document.Paths {
		for method, node := range operations {
			if method == "parameters" || method == "description" {
				continue
			}
			var o operation
			if err := node.Decode(&o); err != nil {
				t.Fatal(err)
			}
			scope := ""
			if len(o.Security) > 0 {
				scope = strings.Join(o.Security[0]["token"], " ")
			}
			documented = append(documented, strings.ToUpper(method)+" "+path+" "+scope)
		}
	}
	for pattern, scope := range api.Scopes(routesOf(module.NewSet(modules("")))) {
		name := scope.String()
		if scope == access.Anyone {
			name = ""
		}
		served = append(served, pattern+" "+name)
	}
	slices.Sort(documented)
	slices.Sort(served)
	if !slices.Equal(documented, served) {
		t.Errorf("documented:\n%s\nserved:\n%s", strings.Join(documented, "\n"), strings.Join(served, "\n"))
	}
}
