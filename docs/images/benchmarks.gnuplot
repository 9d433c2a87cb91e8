# Draws the charts of docs/reference/benchmarks.md. Run it in this directory: gnuplot benchmarks.gnuplot
data = "benchmarks.dat"
set terminal svg size 860,300 background "white" font "sans-serif,13" noenhanced
set linetype 1 linecolor "#0072b2"
set linetype 2 linecolor "#e69f00"
set linetype 3 linecolor "#009e73"
set linetype 4 linecolor "#999999"
set style fill solid noborder
set border 3
set tics nomirror scale 0

set output "benchmarks-ratios.svg"
set title "Throughput of klatch relative to the alternative (higher is better)"
set xrange [0:3]
set yrange [7.6:-0.6]
set arrow 1 from 1, graph 0 to 1, graph 1 nohead dashtype 2 front
plot data index "ratios" using 2:0:(0):2:($0 - 0.35):($0 + 0.35):($2 < 1 ? 2 : 1):ytic(1) \
	with boxxyerror linecolor variable notitle, \
	data index "ratios" using ($2 < 1 ? 1 : $2):0:(strcol(2)) with labels left offset 0.3, 0 notitle
unset arrow 1

set yrange [0:*]
set grid ytics
set style data histograms
set style histogram clustered gap 1
set key outside right top reverse Left samplen 1

set output "benchmarks-stores.svg"
set title "Session requests per second (higher is better)"
set bmargin 3
set xrange [-0.6:5.6]
plot for [i = 2:4] data index "stores" using i:xtic(1) title columnheader(i)
unset bmargin

set output "benchmarks-caches.svg"
set title "CPU time per request relative to klatch (lower is better)"
set xrange [-0.6:4.6]
plot for [i = 2:5] data index "caches" using (column(i) / $2):xtic(1) title columnheader(i)
