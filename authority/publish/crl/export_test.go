package crl

import "github.com/chancery-project/chancery/fsm/lifecycle"

func ShardOf(s lifecycle.Serial) uint64 { return shardOf(s[:]) }
