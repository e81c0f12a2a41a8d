//go:build !clientonly && !windows

package main

import _ "github.com/chancery-project/chancery/authority/hsm/awskms" // registers the driver
