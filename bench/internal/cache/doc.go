// Package cache implements klatch bench cache. It starts an origin, puts klatch and other HTTP caches in front of it,
// and sends each cache the same requests, in three phases:
//
//	fill  requests each object once, starting with an empty cache
//	top1  steady load: all clients send requests back to back, with Zipf-distributed object popularity
//	inc   rising load: the same, while the number of clients grows from one to four times that of top1
//
// Only some of the objects fit in the cache, so its eviction policy matters. Object sizes are log-normal, with a
// standard deviation equal to the mean. Clients verify every byte. A wrong byte, a status other than 200 and a broken
// connection each count as an error.
//
// A hit is a request that does not reach the origin, so the definition is the same for all caches. klatch runs without
// its disk tier, which would give it more capacity than the others. The reported memory excludes the kernel's page
// cache, where nginx keeps its objects.
package cache
