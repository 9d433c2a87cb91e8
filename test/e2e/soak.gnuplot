# Plots bin/soak.csv, written by TestSoak, as docs/images/soak.svg.
set datafile separator ","
set terminal svg size 900,900 background "white" font "sans-serif,13"
set output chart
set multiplot layout 4,1 title "Three nodes under load, with a random fault every few seconds"
set key outside right
set lmargin 9
set rmargin 14
set yrange [0:*]
array title[3] = ["memory (MB)", "open files", "goroutines"]
do for [i = 1:3] {
	set ylabel title[i]
	plot for [node in "n1 n2 n3"] "bin/soak.csv" using 1:(strcol(2) eq node ? column(i+2) : NaN) with points pointtype 7 pointsize 0.4 title node
}
set ylabel "failed requests"
set xlabel "minutes"
plot "bin/soak.csv" using 1:(strcol(2) eq "n1" ? column(7) : NaN) with impulses title "of a fault"
