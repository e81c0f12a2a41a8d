package kit

import (
	"bytes"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
)

// storedKit has the format that users have stored. Never regenerate it.
const (
	storedKit         = "testdata/custodians.kit"
	storedRecoveryKey = "aaf24ad6bd027561305039205c151572137beef4d6f29dd60c951e37787f7ec3"
)

func custodians(threshold int, names ...string) Access {
	a := Access{Threshold: threshold}
	for _, name := range names {
		a.Custodians = append(a.Custodians, Custodian{name, "passphrase of " + name})
	}
	return a
}

func encryptFor(k *Kit, a Access) []byte { return must(k.Encrypt(must(a.NewKey()))) }

func TestStoredKitOpens(t *testing.T) {
	k, err := open(must(os.ReadFile(storedKit)), custodians(2, "carol", "alice", "bob"))
	if err != nil || k.Public().RecoveryKeySHA256() != storedRecoveryKey {
		t.Fatalf("the kit does not open, or has another key: %v", err)
	}
}

func TestThreshold(t *testing.T) {
	k, names := newKit(), []string{"alice", "bob", "carol", "dave"}
	for threshold := 1; threshold <= len(names); threshold++ {
		file := encryptFor(k, custodians(threshold, names...))
		for set := 1; set < 1<<len(names); set++ {
			var present []string
			for i, name := range names {
				if set>>i&1 == 1 {
					present = append(present, name)
				}
			}
			// The label is not what protects the kit.
			claimed := fmt.Appendf(nil, "[threshold: %d]", min(threshold, len(present)))
			forged := bytes.Replace(file, fmt.Appendf(nil, "[threshold: %d]", threshold), claimed, 1)
			for _, file := range [][]byte{file, forged} {
				if _, err := open(file, custodians(0, present...)); (err == nil) != (len(present) >= threshold) {
					t.Errorf("threshold %d with %v: %v", threshold, present, err)
				}
			}
		}
	}
}

func TestRewriteRepairsSharesOfAbsentCustodians(t *testing.T) {
	k, all := newKit(), custodians(2, "alice", "bob", "carol", "dave")
	file, other := encryptFor(k, all), must(Parse("kit", encryptFor(k, all))).sharing
	for name, change := range map[string]func(*sharing){
		"intact":           func(*sharing) {},
		"damaged share":    func(s *sharing) { s.Shares[3].Data = s.Shares[3].Data[:40] },
		"foreign share":    func(s *sharing) { s.Shares[3] = other.Shares[3] },
		"missing share":    func(s *sharing) { s.Shares = s.Shares[:3] },
		"added share":      func(s *sharing) { s.Shares = append(s.Shares, encryptedShare{"eve", other.Shares[0].Data}) },
		"invalid name":     func(s *sharing) { s.Shares[3].Custodian = "dave\x1bc" },
		"raised threshold": func(s *sharing) { s.Threshold = 3 },
	} {
		f := must(Parse("kit", file))
		change(f.sharing)
		f = must(Parse("kit", must(formatFile(f.body, f.sharing))))
		opened, key, err := f.openAs(Access{Custodians: all.Custodians[:f.Threshold()]})
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if f.Intact(key) != (name == "intact") {
			t.Errorf("%s: Intact = %v", name, f.Intact(key))
		}
		newCluster(opened).ceremony(t, opened)
		if err := opened.Verify(must(opened.Encrypt(key)), all); err != nil {
			t.Errorf("%s: after a ceremony: %v", name, err)
		}
	}
}

func TestInvalidShares(t *testing.T) {
	k, all := newKit(), custodians(2, "alice", "bob", "carol")
	file, earlier := encryptFor(k, all), must(Parse("kit", encryptFor(k, all))).sharing
	forge := func(plain string) func(*sharing) {
		return func(s *sharing) { s.Shares[1].Data = must(encrypt([]byte(plain), "passphrase of bob")) }
	}
	zero := strings.Repeat("A", 43) + "="
	for name, tt := range map[string]struct {
		change func(*sharing)
		want   string
	}{
		"before a rekey":       {func(s *sharing) { s.Shares[1] = earlier.Shares[1] }, "do not belong together"},
		"beyond the threshold": {func(s *sharing) { s.Shares[2] = earlier.Shares[2] }, "do not belong together"},
		"repeated ID":          {forge(`{"id":1,"value":"` + zero + `"}`), "do not belong together"},
		"zero ID":              {forge(`{"id":0,"value":"` + zero + `"}`), "share of bob is invalid"},
		"short value":          {forge(`{"id":2,"value":"AA=="}`), "share of bob is invalid"},
		"another's share":      {func(s *sharing) { s.Shares[1].Data = s.Shares[0].Data }, "share of bob cannot be decrypted"},
		"repeated name":        {func(s *sharing) { s.Shares[1].Custodian = "ALICE" }, "listed twice"},
		"zero threshold":       {func(s *sharing) { s.Threshold = 0 }, "[threshold] line is wrong"},
		"negative threshold":   {func(s *sharing) { s.Threshold = -1 }, "[threshold] line is wrong"},
		"high threshold":       {func(s *sharing) { s.Threshold = 4 }, "[threshold] line is wrong"},
		"too many":             {func(s *sharing) { s.Shares = slices.Repeat(s.Shares, 6) }, "at most 16"},
	} {
		t.Run(name, func(t *testing.T) {
			f := must(Parse("kit", file))
			tt.change(f.sharing)
			_, err := open(must(formatFile(f.body, f.sharing)), all)
			wantError(t, err, tt.want)
		})
	}
	_, err := Parse("kit", file[:bytes.Index(file, []byte("[custodian: bob]"))])
	wantError(t, err, "[keys] section is missing")
}

func TestNewKeyRejects(t *testing.T) {
	for want, a := range map[string]Access{
		"at least two":        custodians(1, "alice"),
		"between 1 and":       custodians(0, "alice", "bob"),
		"of custodians, 2":    custodians(3, "alice", "bob"),
		"listed twice":        custodians(2, "Zo\u00eb", "ZOE\u0308"),
		`"a,b" is invalid`:    custodians(2, "a,b", "c"),
		`"a]" is invalid`:     custodians(2, "a]", "c"),
		"at most 16":          custodians(2, strings.Split("abcdefghijklmnopq", "")...),
		"the same passphrase": {Threshold: 2, Custodians: []Custodian{{"alice", "gr\u00fcn"}, {"bob", "gru\u0308n"}}},
	} {
		_, err := a.NewKey()
		wantError(t, err, want)
	}
}

func TestVerifyRejectsAnotherKit(t *testing.T) {
	wantError(t, newKit().Verify(encryptFor(newKit(), secret), secret), "differs")
}
