# Draws bin/scaling.md, which TestScaling writes, to docs/images/scaling.svg. docs/operations/capacity.md#large-clusters
# explains the processor time.
set terminal svg size 960,720 background "white" font "sans-serif,13"
set output chart
set multiplot layout 2,2
set xlabel "nodes"
set xrange [0:*]
set yrange [0:*]
set grid
set style data linespoints
set key top left reverse Left title "writes/s in the cluster"
set datafile separator "|"
rows(rate) = "< grep '^| [0-9]* | 0 % | ".rate." |' bin/scaling.md"
rates = "10000 1000 100 0"
perPacket = 30e-6
perItem = 4e-6

set title "packets that a node sends in a second"
plot for [rate in rates] rows(rate) using 2:5 pointtype 7 pointsize 0.6 linewidth 2 title rate
unset key
set title "KiB that a node sends in a second"
plot for [rate in rates] rows(rate) using 2:6 pointtype 7 pointsize 0.6 linewidth 2
set title "% of one core on each node (calculated)"
plot for [rate in rates] rows(rate) using 2:(100 * ($5*perPacket + $4*(1 - 1/$2)*perItem)) pointtype 7 pointsize 0.6 linewidth 2
set title "delay of news in ms: median, and p99 (dashed)"
plot for [i = 1:3] for [field = 7:8] rows(word(rates, i)) using 2:field linetype i dashtype field-6 pointtype 7 pointsize 0.6 linewidth 2
