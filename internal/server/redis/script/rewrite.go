package script

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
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
	// maxFunctions limits the function definitions in a script, for each of which the compiler allocates protoBytes.
	maxFunctions = 1000
	protoBytes   = 7 << 10
)

// Names of the functions that rewrite inserts. They contain spaces, so scripts cannot refer to them.
const (
	concatName = "concat strings"
	assignName = "assign to a table"
	keyName    = "key of a table"
	tableName  = "construct a table"
)

// Compile compiles a script. name identifies it in error messages.
func Compile(name, text string) (script *lua.FunctionProto, err error) {
	if len(text) > maxText {
		return nil, fmt.Errorf("the script is longer than %d bytes", maxText)
	}
	block, err := parse.Parse(strings.NewReader(text), name)
	if err != nil {
		return nil, err
	}
	if err := new(rewriter).rewrite(reflect.ValueOf(block), 0); err != nil {
		return nil, err
	}
	if script, err = lua.Compile(block, name); err != nil {
		return nil, err
	}
	script.IsVarArg &^= lua.VarArgNeedsArg // the main chunk cannot refer to its arg table
	dropSizeHints(script)
	return script, nil
}

// CompileBytes estimates the memory that Compile needs for a script, in bytes.
func CompileBytes(text string) int {
	const perByte = 64 // mostly the syntax tree
	if len(text) > maxText {
		return 0
	}
	return perByte*len(text) + protoBytes*min(strings.Count(text, "function"), maxFunctions)
}

// dropSizeHints makes table constructors start with the smallest map, as NewTable does.
func dropSizeHints(function *lua.FunctionProto) {
	const opcodeShift, hintShift, hintMask = 26, 9, 0x1ff
	for i, instruction := range function.Code {
		if int(instruction>>opcodeShift) == lua.OP_NEWTABLE {
			function.Code[i] = instruction&^(hintMask<<hintShift) | 1<<hintShift
		}
	}
	for _, inner := range function.FunctionPrototypes {
		dropSizeHints(inner)
	}
}

// Size estimates the memory that a compiled script uses, in bytes.
func Size(script *lua.FunctionProto) int {
	const perInstruction = 32 // mostly debug information
	bytes := protoBytes + perInstruction*len(script.Code)
	for _, constant := range script.Constants {
		bytes += 2*slotBytes + shallowBytes(constant)
	}
	for _, inner := range script.FunctionPrototypes {
		bytes += Size(inner)
	}
	return bytes
}

type rewriter struct {
	functions int // definitions seen so far
}

// rewrite replaces the concatenations and table assignments under node with function calls.
func (r *rewriter) rewrite(node reflect.Value, depth int) error {
	if depth > maxDepth {
		return errors.New("chunk has too many syntax levels")
	}
	switch node.Kind() {
	case reflect.Interface, reflect.Pointer:
		if node.IsNil() {
			return nil
		}
		if err := r.rewrite(node.Elem(), depth); err != nil {
			return err
		}
	case reflect.Slice:
		for i := range node.Len() {
			if err := r.rewrite(node.Index(i), depth); err != nil {
				return err
			}
		}
	case reflect.Struct:
		if node.Type() == reflect.TypeFor[ast.FunctionExpr]() {
			if r.functions++; r.functions > maxFunctions {
				return fmt.Errorf("the script defines more than %d functions", maxFunctions)
			}
		}
		for i := range node.NumField() {
			if node.Type().Field(i).IsExported() {
				if err := r.rewrite(node.Field(i), depth+1); err != nil {
					return err
				}
			}
		}
	}
	if !node.CanSet() || node.Kind() != reflect.Interface {
		return nil
	}
	var replacement any
	switch old := node.Interface().(type) {
	case *ast.StringConcatOpExpr:
		replacement = call(old, concatName, old.Lhs, old.Rhs)
	case *ast.AssignStmt:
		replacement = assign(old)
	case *ast.FuncDefStmt:
		replacement = assign(definition(old))
	case *ast.TableExpr:
		for _, field := range old.Fields {
			if _, isName := field.Key.(*ast.StringExpr); field.Key != nil && !isName {
				field.Key, replacement = call(old, keyName, field.Key), call(old, tableName, old)
			}
		}
	}
	if replacement != nil {
		node.Set(reflect.ValueOf(replacement))
	}
	return nil
}

// call builds a function call node with the source position of at.
func call(at ast.PositionHolder, function string, args ...ast.Expr) *ast.FuncCallExpr {
	switch last := args[len(args)-1].(type) { // truncate multiple results to the first
	case *ast.FuncCallExpr:
		last.AdjustRet = true
	case *ast.Comma3Expr:
		last.AdjustRet = true
	}
	return placed(&ast.FuncCallExpr{Func: placed(&ast.IdentExpr{Value: function}, at), Args: args, AdjustRet: true}, at)
}

// assign rewrites an assignment to table elements. It returns nil if old assigns to none.
func assign(old *ast.AssignStmt) ast.Stmt {
	if !slices.ContainsFunc(old.Lhs, isElement) {
		return nil
	}
	set := func(to, value ast.Expr) ast.Stmt {
		element := to.(*ast.AttrGetExpr)
		return placed(&ast.FuncCallStmt{Expr: call(old, assignName, element.Object, element.Key, value)}, old)
	}
	if len(old.Lhs) == 1 && len(old.Rhs) == 1 {
		return set(old.Lhs[0], old.Rhs[0])
	}
	// Evaluate all values, then assign the elements, and assign the variables last: a variable may be an element's key.
	values, variables := placed(&ast.LocalAssignStmt{Exprs: old.Rhs}, old), placed(&ast.AssignStmt{}, old)
	block := placed(&ast.DoBlockStmt{Stmts: []ast.Stmt{values}}, old)
	for i, to := range old.Lhs {
		value := placed(&ast.IdentExpr{Value: fmt.Sprint("value ", i)}, old)
		values.Names = append(values.Names, value.Value)
		if isElement(to) {
			block.Stmts = append(block.Stmts, set(to, value))
		} else {
			variables.Lhs, variables.Rhs = append(variables.Lhs, to), append(variables.Rhs, value)
		}
	}
	if len(variables.Lhs) > 0 {
		block.Stmts = append(block.Stmts, variables)
	}
	return block
}

// definition desugars a function definition into an assignment.
func definition(old *ast.FuncDefStmt) *ast.AssignStmt {
	to := old.Name.Func
	if to == nil { // function object:method()
		to = &ast.AttrGetExpr{Object: old.Name.Receiver, Key: placed(&ast.StringExpr{Value: old.Name.Method}, old)}
		old.Func.ParList.Names = append([]string{"self"}, old.Func.ParList.Names...)
	}
	return placed(&ast.AssignStmt{Lhs: []ast.Expr{to}, Rhs: []ast.Expr{old.Func}}, old)
}

func isElement(to ast.Expr) bool {
	_, is := to.(*ast.AttrGetExpr)
	return is
}

// placed gives a new node the source position of the one that it replaces.
func placed[Node ast.PositionHolder](node Node, old ast.PositionHolder) Node {
	node.SetLine(old.Line())
	node.SetLastLine(old.LastLine())
	return node
}
