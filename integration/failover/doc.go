// Package failover tests real clients against real nodes while those nodes are replaced. Run it
// with make clients-failover.
package failover
