package lifecycle

import (
	"strings"
	"testing"
)

func TestCheckVaultMounts(t *testing.T) {
	for mounts, ok := range map[string]bool{
		"":                                   true,
		"shop/pki_int=corp pki=corp t.1=a-*": true,
		"pki":                                false,
		"pki=":                               false,
		"=corp":                              false,
		"pki/=corp":                          false,
		"/pki=corp":                          false,
		"a/../b=corp":                        false,
		"a%2Fb=corp":                         false,
		"pki=Corp":                           false,
		"pki=corp pki=other":                 false,
		"sys=corp":                           false,
		"auth/pki=corp":                      false,
	} {
		if err := (Settings{VaultMounts: strings.Fields(mounts)}).CheckVaultMounts(); (err == nil) != ok {
			t.Errorf("vault_mounts=%q: %v", mounts, err)
		}
	}
}
