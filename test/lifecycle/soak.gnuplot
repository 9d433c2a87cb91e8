# Plots bin/soak.csv, written by TestSoak, as bin/soak.svg.
set datafile separator ","
set terminal svg size 900,800 background "white" font "sans-serif,12"
set output "bin/soak.svg"
set multiplot layout 4,2 title "Three nodes under load and random faults, by minute. n1 (black) is never restarted."
unset key
set border 3
set tics nomirror
set lmargin 7
set xrange [0:*]
set autoscale xfixmax
set yrange [0:*]
set offsets 0, 0, graph 0.1, 0
array color[3] = ["black", "#56b4e9", "#e69f00"]
do for [i = 3:10] {
	set title system("head -1 bin/soak.csv | cut -d, -f".i) offset 0,-0.7
	plot for [n = 3:1:-1] "< grep ,n".n.", bin/soak.csv" using 1:i with lines linecolor rgb color[n]
}
unset multiplot
unset output
