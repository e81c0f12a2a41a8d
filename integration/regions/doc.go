// Command regions measures a cluster that spans three regions: real servers in network
// namespaces, joined by links with the round trips of us-east, eu-west and ap-southeast
// (80, 160 and 220 ms). It prints a table of medians. `make bench-regions` builds and
// starts it; integration/bench/README.md lists the numbers.
//
// With -demo it shows a revocation while a node is cut off: scripts/demo-partition.
//
// It needs Linux, root and /dev/net/tun, and a machine that is otherwise idle.
package main
