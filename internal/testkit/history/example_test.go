package history_test

import (
	"fmt"
	"os"
	"time"

	"klatch/internal/testkit/history"
)

func ExampleCheck() {
	recorder := history.NewRecorder(time.Now)

	created := recorder.Begin(history.Operation{Client: "c1", Node: "n1", Key: "k", Kind: history.Create, Value: "x"})
	created.End(history.Response{Outcome: history.OK, Version: 1})
	deleted := recorder.Begin(history.Operation{Client: "c1", Node: "n1", Key: "k", Kind: history.Delete})
	deleted.End(history.Response{Outcome: history.OK})
	read := recorder.Begin(history.Operation{
		Client: "c2", Node: "n2", Key: "k", Kind: history.Read, Level: history.Session,
	})
	read.End(history.Response{Outcome: history.Absent})

	fmt.Println(history.Check(recorder.History(), history.Linearizable{}, history.NoResurrection{}))
	// Output: <nil>
}

//nolint:lll // the expected output is a single line of JSON
func ExampleHistory_Dump() {
	h := history.History{
		{
			ID: 0, Client: "c1", Node: "n1", Key: "k", Kind: history.Create, Value: "x", Start: 10, End: 20, Version: 1,
			Outcome: history.OK,
		},
	}
	h.Dump(os.Stdout)
	// Output:
	// {"id":0,"client":"c1","node":"n1","key":"k","kind":"create","start":10,"end":20,"value":"x","version":1,"outcome":"ok"}
}
