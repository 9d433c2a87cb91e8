package console

import (
	"fmt"
	"html/template"
	"math"
	"strings"
	"time"

	"klatch/internal/admin"
)

const (
	ringWidth = 420.0
	// maxInRing is the largest cluster that is drawn as a ring. Beyond that, the labels would overlap.
	maxInRing = 8
)

// ring draws the nodes in a ring. The width of a link reflects the traffic between its two nodes.
func ring(nodes []admin.Node, now time.Time) template.HTML {
	radius := min(30, 160/float64(max(len(nodes), 1)))
	top := place(0, len(nodes)).y - radius - 4
	bottom := place(len(nodes)/2, len(nodes)).y + radius + 22 // including the label
	var svg strings.Builder
	fmt.Fprintf(&svg, `<svg class="ring" viewBox="0 %.4g %g %.4g" role="img" aria-label="The nodes of the cluster">`,
		top, ringWidth, bottom-top)
	for i, a := range nodes {
		for j, b := range nodes[:i] {
			drawLink(&svg, a, b, place(i, len(nodes)), place(j, len(nodes)), now)
		}
	}
	for i, n := range nodes {
		drawNode(&svg, n, place(i, len(nodes)), radius, now)
	}
	svg.WriteString(`</svg>`)
	return template.HTML(svg.String()) // safe: all names are escaped
}

type point struct{ x, y float64 }

// place returns the position of the ith node in the ring, starting at the top.
func place(i, of int) point {
	middle := point{x: ringWidth / 2}
	switch of {
	case 1:
		return middle
	case 2:
		return point{middle.x + 110*float64(2*i-1), middle.y}
	}
	angle := 2*math.Pi*float64(i)/float64(of) - math.Pi/2
	return point{middle.x + 150*math.Cos(angle), middle.y + 84*math.Sin(angle)}
}

func drawLink(svg *strings.Builder, a, b admin.Node, from, to point, now time.Time) {
	if !a.Alive || !b.Alive {
		return
	}
	traffic := loadOf(a, now).Notifications + loadOf(b, now).Notifications
	fmt.Fprintf(svg, `<line class="link" x1="%.4g" y1="%.4g" x2="%.4g" y2="%.4g" stroke-width="%.2g">`+
		`<title>%s and %s exchange %s changes per second</title></line>`,
		from.x, from.y, to.x, to.y, 1+1.5*math.Log10(1+traffic),
		template.HTMLEscapeString(a.Name), template.HTMLEscapeString(b.Name), amount(traffic))
}

func drawNode(svg *strings.Builder, n admin.Node, at point, radius float64, now time.Time) {
	name, below := template.HTMLEscapeString(n.Name), n.StateName()
	if n.Alive && len(n.Samples) > 0 {
		below = amount(loadOf(n, now).Requests) + "/s"
	}
	inside, outside := name, ""
	if float64(len(n.Name)) > radius/5 { // too long for the circle
		inside, outside = "", name+" "
	}
	fmt.Fprintf(svg, `<a href="/nodes#%s" class="node %s"><circle cx="%.4g" cy="%.4g" r="%.3g"/>`+
		`<text class="name" x="%.4g" y="%.4g">%s</text><text x="%.4g" y="%.4g">%s%s</text></a>`,
		template.URLQueryEscaper(n.Name), look(n), at.x, at.y, radius,
		at.x, at.y+5, inside, at.x, at.y+radius+16, outside, below)
}

// look returns the CSS class for the node's state: "well", "moving" or "wrong".
func look(n admin.Node) string {
	switch {
	case !n.Alive, n.Silent, len(n.Problems) > 0:
		return "wrong"
	case n.Ready:
		return "well"
	default:
		return "moving"
	}
}
