package report

import (
	"cmp"
	"math"
	"slices"
)

// compare adds an earlier run to the tables and charts that have the same title in both reports.
func (r *Report) compare(earlier *Report) {
	for _, t := range r.Tables {
		for _, old := range earlier.Tables {
			if old.Title == t.Title && t.compared != nil {
				r.Table(t.Title+", compared with the earlier run", t.Keys).compare(old, t)
			}
		}
	}
	for _, c := range r.Charts {
		for _, s := range earlier.Lines(c.Title).Series {
			if i := c.index(s.Name); i >= 0 { // insert it after the series of the same name
				s.Name, s.Class = s.Name+", earlier", c.Series[i].Class+" earlier"
				c.Series = slices.Insert(c.Series, i+1, s)
			}
		}
	}
}

// compare fills t with the compared columns of both runs and their ratios, for the rows that both have.
func (t *Table) compare(old, now *Table) {
	for _, row := range now.Rows {
		i := slices.IndexFunc(old.Rows, func(o []any) bool { return slices.Equal(o[:t.Keys], row[:t.Keys]) })
		if i < 0 {
			continue
		}
		t.Add()
		for key := range t.Keys {
			t.With(now.Columns[key], row[key])
		}
		for _, name := range now.compared {
			before := old.Rows[i][slices.Index(old.Columns, name)].(float64)
			after := row[slices.Index(now.Columns, name)].(float64)
			t.With(name+", earlier", before, "now", after, "ratio", after/cmp.Or(before, math.NaN()))
		}
	}
}
