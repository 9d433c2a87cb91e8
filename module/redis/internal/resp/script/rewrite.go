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
	// maxCallName is the length in bytes at which error messages cut the name of a function.
	maxCallName = 64
)

// Names of the functions that rewrite inserts. They contain spaces, so scripts cannot refer to them.
const (
	concatName = "concat strings"
	assignName = "assign to a table"
	keyName    = "key of a table"
	tableName  = "construct a table"
	moduloName = "modulo of numbers"
	loopName   = "number of a loop"
	listName   = "list of values"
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
	trim(script)
	return script, nil
}

// CompileBytes estimates the memory that Compile needs for a script, in bytes.
func CompileBytes(text string) int {
	// Both are mostly the syntax tree. An operator adds a level to the parser's stack, or the nodes of a rewrite.
	const perByte, perOperator = 64, 512
	if len(text) > maxText {
		return 0
	}
	functions := strings.Count(text, "function") + strings.Count(text, "break") // see closeAfter
	operators := 0
	for _, operator := range "=({,.%" {
		operators += strings.Count(text, string(operator))
	}
	return perByte*len(text) + perOperator*operators + protoBytes*min(functions, maxFunctions)
}

// trim makes table constructors start with the smallest map, as NewTable does. It also shortens the names of called
// functions, which every error copies once for each frame of its traceback.
func trim(function *lua.FunctionProto) {
	const opcodeShift, hintShift, hintMask = 26, 9, 0x1ff
	for i, instruction := range function.Code {
		if int(instruction>>opcodeShift) == lua.OP_NEWTABLE {
			function.Code[i] = instruction&^(hintMask<<hintShift) | 1<<hintShift
		}
	}
	for i, call := range function.DbgCalls {
		function.DbgCalls[i].Name = call.Name[:min(len(call.Name), maxCallName)]
	}
	for _, inner := range function.FunctionPrototypes {
		trim(inner)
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
	breaks    int // break statements seen in the unfinished loops
}

// rewrite replaces the nodes under node that could exceed the budget, or that gopher-lua compiles incorrectly.
func (r *rewriter) rewrite(node reflect.Value, depth int) error {
	if depth > maxDepth {
		return errors.New("chunk has too many syntax levels")
	}
	before := *r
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
			if err := r.countFunction(); err != nil {
				return err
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
	replacement, err := r.replace(node.Interface(), before)
	if replacement != nil {
		node.Set(reflect.ValueOf(replacement))
	}
	return err
}

// replace returns the replacement of a node whose children have been rewritten, or nil. before is the state of the
// rewriter before it saw them.
func (r *rewriter) replace(node any, before rewriter) (any, error) {
	switch old := node.(type) {
	case *ast.StringConcatOpExpr:
		return call(old, concatName, old.Lhs, old.Rhs), nil
	case *ast.ArithmeticOpExpr:
		if old.Operator == "%" {
			return call(old, moduloName, old.Lhs, old.Rhs), nil
		}
	case *ast.NumberExpr:
		return nil, normalizeNumber(old)
	case *ast.AssignStmt:
		return assign(old), nil
	case *ast.FuncDefStmt:
		return assign(definition(old)), nil
	case *ast.LocalAssignStmt:
		hideFromInitializer(old)
	case *ast.TableExpr:
		return constructor(old)
	case *ast.BreakStmt:
		r.breaks++
	case *ast.NumberForStmt, *ast.GenericForStmt, *ast.WhileStmt, *ast.RepeatStmt:
		loop := node.(ast.Stmt)
		convertLoopValues(loop)
		breaks := r.breaks > before.breaks
		r.breaks = before.breaks
		if breaks && r.functions > before.functions {
			return closeAfter(loop), r.countFunction()
		}
	}
	return nil, nil
}

func (r *rewriter) countFunction() error {
	r.functions++
	if r.functions > maxFunctions {
		return fmt.Errorf("the script defines more than %d functions", maxFunctions)
	}
	return nil
}

// call builds a function call node with the source position of at. It and each argument yield one value.
func call(at ast.PositionHolder, function string, args ...ast.Expr) *ast.FuncCallExpr {
	truncate(args[len(args)-1])
	return placed(&ast.FuncCallExpr{Func: variable(function, at), Args: args, AdjustRet: true}, at)
}

func variable(name string, at ast.PositionHolder) ast.Expr {
	return placed(&ast.IdentExpr{Value: name}, at)
}

// truncate limits an expression to its first value.
func truncate(expression ast.Expr) {
	switch e := expression.(type) {
	case *ast.FuncCallExpr:
		e.AdjustRet = true
	case *ast.Comma3Expr:
		e.AdjustRet = true
	}
}

// assign rewrites an assignment so that it evaluates all expressions before it assigns, from right to left. gopher-lua
// would evaluate directly into the local variables, which the remaining expressions may still read.
func assign(old *ast.AssignStmt) ast.Stmt {
	set := func(to, value ast.Expr) ast.Stmt {
		if element, is := to.(*ast.AttrGetExpr); is {
			return placed(&ast.FuncCallStmt{Expr: call(old, assignName, element.Object, element.Key, value)}, old)
		}
		return placed(&ast.AssignStmt{Lhs: []ast.Expr{to}, Rhs: []ast.Expr{value}}, old)
	}
	if len(old.Lhs) == 1 && len(old.Rhs) == 1 {
		_, toElement := old.Lhs[0].(*ast.AttrGetExpr)
		if _, writesOnce := old.Rhs[0].(*ast.ArithmeticOpExpr); toElement || writesOnce {
			return set(old.Lhs[0], old.Rhs[0])
		}
	}
	temporaries := placed(&ast.LocalAssignStmt{}, old)
	temporary := func() ast.Expr {
		name := fmt.Sprint("value ", len(temporaries.Names))
		temporaries.Names = append(temporaries.Names, name)
		return variable(name, old)
	}
	for _, to := range old.Lhs {
		if element, is := to.(*ast.AttrGetExpr); is {
			temporaries.Exprs = append(temporaries.Exprs, element.Object, element.Key)
			element.Object, element.Key = temporary(), temporary()
		}
	}
	temporaries.Exprs = append(temporaries.Exprs, old.Rhs...)
	var statements []ast.Stmt
	for _, to := range old.Lhs {
		statements = append(statements, set(to, temporary()))
	}
	statements = append(statements, temporaries)
	slices.Reverse(statements)
	return placed(&ast.DoBlockStmt{Stmts: statements}, old)
}

// constructor rewrites a table constructor so that computed keys reserve their memory.
func constructor(old *ast.TableExpr) (ast.Expr, error) {
	computed := false
	for _, field := range old.Fields {
		if _, isName := field.Key.(*ast.StringExpr); field.Key != nil && !isName {
			field.Key = call(old, keyName, field.Key)
			computed = true
		}
	}
	rest, err := arrangeFields(old)
	if err != nil || !computed && rest == nil {
		return old, err
	}
	made := call(old, tableName, old)
	made.Args = append(made.Args, rest...)
	return made, nil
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

// placed gives a new node the source position of the one that it replaces.
func placed[Node ast.PositionHolder](node Node, old ast.PositionHolder) Node {
	node.SetLine(old.Line())
	node.SetLastLine(old.LastLine())
	return node
}
