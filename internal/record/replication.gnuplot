# Draws bin/replication.txt, the output of make bench NAME=ReplicationCost. docs/operations/capacity.md#large-clusters
# explains the model.
set terminal svg size 960,440 background "white" font "sans-serif,13"
set output chart
set multiplot layout 1,2
set grid
set style data linespoints
set ylabel "% of replicas used"
set yrange [0:100]
set key top left reverse Left

# Prints the nodes, the record size in KiB and the break-even in percent, for the busy writer's rows that match.
rows(condition) = "< awk -F '[=/ \t]+' '" . \
	"/^BenchmarkGet/ { read[$3 + 0] = $8 } " . \
	"/^BenchmarkReplication/ && $5 == 16 { nodes = $3; bytes = $7 + 0; if (!bytes) invalidation = $12; " . \
	"else if (" . condition . ") print nodes, bytes / 1024, 100 * ($12 - invalidation) / (nodes - 1) / read[bytes] }" . \
	"' bin/replication.txt"
threshold(kib) = 100.0 * (1 + floor(kib / 4)) / 8 # deliveryBytes and useValue in policy.go
used(nodes, writes) = 100 / (1 + (nodes - 1) * writes)
set samples 800

set title "Break-even against a PostgreSQL read, by record size"
set xlabel "record size in KiB"
set xrange [0:16.5]
set xtics 4
plot for [n in "3 8 20 64"] rows("nodes == " . n) using 2:3 pointtype 7 pointsize 0.6 linewidth 2 title n . " nodes", \
	(x < 16 ? threshold(x) : NaN) with lines linecolor "black" dashtype 2 linewidth 2 title "threshold of near.replication=auto"

set title "Use with non-sticky traffic, by cluster size (1 KiB)"
set xlabel "nodes"
set xrange [2:66]
set xtics (3, 8, 20, 40, 64)
set key top right noreverse Right
plot for [w in "5 20 50"] used(x, w / 100.0) with lines linetype 4 + 2 * (w > 5) + (w > 20) linewidth 2 \
		title w . " % of requests write (model)", \
	rows("bytes == 1024") using 1:3 linecolor "gray40" pointtype 7 pointsize 0.6 linewidth 2 title "break-even", \
	threshold(1) with lines linecolor "black" dashtype 2 linewidth 2 title "threshold of near.replication=auto"
