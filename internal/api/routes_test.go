package api

import (
	"os"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"klatch/internal/access"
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
	for _, part := range []Routes{tenantRoutes(), adminRoutes(), healthRoutes()} {
		for pattern, o := range part {
			scope := o.scope.String()
			if o.scope == access.Anyone {
				scope = ""
			}
			served = append(served, pattern+" "+scope)
		}
	}
	slices.Sort(documented)
	slices.Sort(served)
	if !slices.Equal(documented, served) {
		t.Errorf("documented:\n%s\nserved:\n%s", strings.Join(documented, "\n"), strings.Join(served, "\n"))
	}
}
