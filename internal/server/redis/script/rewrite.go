package script

import (
	"errors"
	"reflect"
	"strings"

	lua "github.com/yuin/gopher-lua"
	"github.com/yuin/gopher-lua/ast"
	"github.com/yuin/gopher-lua/parse"
)

const (
	// maxText is the maximum script size in bytes.
	maxText = 256 << 10
	// maxDepth limits the nesting of expressions and blocks, on which the compiler recurses.
	maxDepth = 250
)

// Names of the metered functions. They contain spaces, so scripts cannot refer to them.
const (
	concatName = "concat strings"
	assignName = "assign to a table"
	keyName    = "key of a table"
)

var errDepth = errors.New("chunk has too many syntax levels")

// Compile compiles a script. name identifies it in error messages.
func Compile(name, text string) (script *lua.FunctionProto, err error) {
	if len(text) > maxText {
		return nil, ErrLimit
	}
	block, err := parse.Parse(strings.NewReader(text), name)
	if err != nil {
		return nil, err
	}
	if err := rewrite(reflect.ValueOf(block), 0); err != nil {
		return nil, err
	}
	return lua.Compile(block, name)
}

// rewrite replaces the concatenations and table assignments under node with calls to the metered functions.
func rewrite(node reflect.Value, depth int) error {
	if depth > maxDepth {
		return errDepth
	}
	switch node.Kind() {
	case reflect.Interface, reflect.Pointer:
		if node.IsNil() {
			return nil
		}
		if err := rewrite(node.Elem(), depth); err != nil {
			return err
		}
	case reflect.Slice:
		for i := range node.Len() {
			if err := rewrite(node.Index(i), depth); err != nil {
				return err
			}
		}
	case reflect.Struct:
		for i := range node.NumField() {
			if node.Type().Field(i).IsExported() {
				if err := rewrite(node.Field(i), depth+1); err != nil {
					return err
				}
			}
		}
	}
	if !node.CanSet() || node.Kind() != reflect.Interface {
		return nil
	}
	switch old := node.Interface().(type) {
	case *ast.StringConcatOpExpr:
		node.Set(reflect.ValueOf(call(old, concatName, old.Lhs, old.Rhs)))
	case *ast.AssignStmt:
		if assigned := assign(old); assigned != nil {
			node.Set(reflect.ValueOf(assigned))
		}
	case *ast.FuncDefStmt:
		if assigned := assign(definition(old)); assigned != nil {
			node.Set(reflect.ValueOf(assigned))
		}
	case *ast.TableExpr:
		for _, field := range old.Fields {
			if _, isName := field.Key.(*ast.StringExpr); field.Key != nil && !isName {
				field.Key = call(old, keyName, field.Key)
			}
		}
	}
	return nil
}

// call builds a function call node with the source position of at.
func call(at ast.PositionHolder, function string, args ...ast.Expr) *ast.FuncCallExpr {
	name := &ast.IdentExpr{Value: function}
	made := &ast.FuncCallExpr{Func: name, Args: args, AdjustRet: true}
	for _, node := range []ast.PositionHolder{name, made} {
		node.SetLine(at.Line())
		node.SetLastLine(at.LastLine())
	}
	switch last := args[len(args)-1].(type) { // truncate multiple results to the first
	case *ast.FuncCallExpr:
		last.AdjustRet = true
	case *ast.Comma3Expr:
		last.AdjustRet = true
	}
	return made
}

// assign rewrites an assignment to table elements. It returns nil if old assigns to none.
func assign(old *ast.AssignStmt) ast.Stmt {
	elements := 0
	for _, to := range old.Lhs {
		if isElement(to) {
			elements++
		}
	}
	if elements == 0 {
		return nil
	}
	set := func(to *ast.AttrGetExpr, value ast.Expr) ast.Stmt {
		made := &ast.FuncCallStmt{Expr: call(old, assignName, to.Object, to.Key, value)}
		made.SetLine(old.Line())
		made.SetLastLine(old.LastLine())
		return made
	}
	if len(old.Lhs) == 1 && len(old.Rhs) == 1 {
		return set(old.Lhs[0].(*ast.AttrGetExpr), old.Rhs[0])
	}
	// Evaluate all values, then assign the elements, and assign the variables last: a variable may be an element's key.
	values, variables := &ast.LocalAssignStmt{Exprs: old.Rhs}, &ast.AssignStmt{}
	block := &ast.DoBlockStmt{Stmts: []ast.Stmt{values}}
	for i, to := range old.Lhs {
		name := "value " + string(rune('0'+i))
		value := &ast.IdentExpr{Value: name}
		value.SetLine(old.Line())
		values.Names = append(values.Names, name)
		if isElement(to) {
			block.Stmts = append(block.Stmts, set(to.(*ast.AttrGetExpr), value))
		} else {
			variables.Lhs, variables.Rhs = append(variables.Lhs, to), append(variables.Rhs, value)
		}
	}
	if len(variables.Lhs) > 0 {
		block.Stmts = append(block.Stmts, variables)
	}
	for _, made := range append(block.Stmts, block) {
		made.SetLine(old.Line())
		made.SetLastLine(old.LastLine())
	}
	return block
}

// definition desugars a function definition into an assignment.
func definition(old *ast.FuncDefStmt) *ast.AssignStmt {
	to := old.Name.Func
	if to == nil { // function object:method()
		name := &ast.StringExpr{Value: old.Name.Method}
		name.SetLine(old.Line())
		to = &ast.AttrGetExpr{Object: old.Name.Receiver, Key: name}
		old.Func.ParList.Names = append([]string{"self"}, old.Func.ParList.Names...)
	}
	made := &ast.AssignStmt{Lhs: []ast.Expr{to}, Rhs: []ast.Expr{old.Func}}
	made.SetLine(old.Line())
	made.SetLastLine(old.LastLine())
	return made
}

func isElement(to ast.Expr) bool {
	_, is := to.(*ast.AttrGetExpr)
	return is
}
