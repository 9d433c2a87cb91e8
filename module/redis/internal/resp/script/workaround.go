package script

import (
	"fmt"
	"slices"
	"strconv"

	lua "github.com/yuin/gopher-lua"
	"github.com/yuin/gopher-lua/ast"
)

// Each function in this file avoids one bug of gopher-lua's compiler. See also assign.

// normalizeNumber rewrites a literal with an exponent, so that it is not taken for an octal number.
func normalizeNumber(literal *ast.NumberExpr) error {
	n, ok := parseNumber(literal.Value)
	if !ok {
		return fmt.Errorf("malformed number near '%s'", literal.Value)
	}
	literal.Value = strconv.FormatFloat(n, 'e', -1, 64)
	return nil
}

// hideFromInitializer keeps `local f = function` from being compiled as `local function f`, in whose body f is the new
// variable. The parser records the last line only for the latter.
func hideFromInitializer(local *ast.LocalAssignStmt) {
	if len(local.Names) == 1 && len(local.Exprs) == 1 && local.LastLine() == 0 {
		if _, is := local.Exprs[0].(*ast.FunctionExpr); is {
			local.Exprs = append(local.Exprs, placed(&ast.NilExpr{}, local))
		}
	}
}

// convertLoopValues lets a numeric for accept strings, and initializes all three hidden variables of a generic for, as
// in `for k, v in next, t`.
func convertLoopValues(loop ast.Stmt) {
	switch loop := loop.(type) {
	case *ast.NumberForStmt:
		for _, value := range []*ast.Expr{&loop.Init, &loop.Limit, &loop.Step} {
			if _, literal := (*value).(*ast.NumberExpr); *value != nil && !literal {
				*value = call(loop, loopName, *value)
			}
		}
	case *ast.GenericForStmt:
		if len(loop.Exprs) > 1 || !isList(loop.Exprs[0]) {
			loop.Exprs = []ast.Expr{placed(&ast.FuncCallExpr{Func: variable(listName, loop), Args: loop.Exprs}, loop)}
		}
	}
}

// isList reports whether an expression can yield any number of values.
func isList(expression ast.Expr) bool {
	switch e := expression.(type) {
	case *ast.FuncCallExpr:
		return !e.AdjustRet
	case *ast.Comma3Expr:
		return !e.AdjustRet
	}
	return false
}

// closeAfter closes the upvalues of a loop's inner blocks, which break leaves open. It wraps the loop in a block that
// has an upvalue of its own:
//
//	do local v; if false then return function() return v end end; LOOP end
func closeAfter(loop ast.Stmt) ast.Stmt {
	const name = "variable to close"
	returns := func(value ast.Expr) []ast.Stmt {
		return []ast.Stmt{placed(&ast.ReturnStmt{Exprs: []ast.Expr{value}}, loop)}
	}
	closure := placed(&ast.FunctionExpr{ParList: &ast.ParList{}, Stmts: returns(variable(name, loop))}, loop)
	return placed(&ast.DoBlockStmt{Stmts: []ast.Stmt{
		placed(&ast.LocalAssignStmt{Names: []string{name}}, loop),
		placed(&ast.IfStmt{Condition: placed(&ast.FalseExpr{}, loop), Then: returns(closure)}, loop),
		loop,
	}}, loop)
}

// maxListFields is the most fields without a key that gopher-lua can compile in one constructor.
var maxListFields = 511 * lua.FieldsPerFlush

// arrangeFields repairs a table constructor. The compiler stores the fields without a key in batches, and overwrites a
// full batch if a field with a key or a final list follows it. The former is moved ahead. The latter is removed, and
// returned after the index that precedes it.
func arrangeFields(table *ast.TableExpr) (rest []ast.Expr, err error) {
	fields, count := table.Fields, 0
	for i, field := range fields {
		full := count > 0 && count%lua.FieldsPerFlush == 0
		switch {
		case field.Key != nil:
			truncate(field.Value)
			if full {
				slices.Reverse(fields[i-1 : i+1])
			}
		case full && i == len(fields)-1 && isList(field.Value):
			table.Fields = fields[:i]
			return []ast.Expr{placed(&ast.NumberExpr{Value: strconv.Itoa(count)}, table), field.Value}, nil
		default:
			count++
			if count > maxListFields {
				return nil, fmt.Errorf("a table constructor has more than %d items", maxListFields)
			}
		}
	}
	return nil, nil
}
