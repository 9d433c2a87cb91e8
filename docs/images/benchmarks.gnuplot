# Draws the chart of docs/reference/benchmarks.md. Run it in this directory: gnuplot benchmarks.gnuplot
data = "benchmarks.dat"
set terminal svg size 860,300 background "white" font "sans-serif,13" noenhanced
set linetype 1 linecolor "#0072b2"
set linetype 2 linecolor "#e69f00"
set linetype 3 linecolor "#009e73"
set linetype 4 linecolor "#999999"
set style fill solid noborder
set border 3
set tics nomirror scale 0

set yrange [0:*]
set grid ytics
set style data histograms
set style histogram clustered gap 1
set key outside right top reverse Left samplen 1

set output "benchmarks-caches.svg"
set title "CPU time per request relative to klatch (lower is better)"
set xrange [-0.6:4.6]
plot for [i = 2:5] data using (column(i) / $2):xtic(1) title columnheader(i)
