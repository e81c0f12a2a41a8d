package buildversion

import (
	"runtime/debug"
	"testing"
)

func TestChoose(t *testing.T) {
	const pseudoVersion = "v0.0.0-20270105080416-862b30c7aaaa"
	for _, test := range []struct {
		name     string
		linked   string
		module   debug.Module
		want     string
		released bool
	}{
		{name: "source archive", module: debug.Module{Version: "(devel)"}, want: "1.2.0~dev"},
		{name: "no tag", module: debug.Module{Version: pseudoVersion}, want: "1.2.0~dev"},
		{name: "another tag", module: debug.Module{Version: "v1.1.0"}, want: "1.2.0~dev"},
		{name: "modified after the tag", module: debug.Module{Version: "v1.2.0+dirty"}, want: "1.2.0~dev"},
		{name: "tag", module: debug.Module{Version: "v1.2.0"}, want: "1.2.0", released: true},
		{name: "installed commit", module: debug.Module{Version: pseudoVersion, Sum: "h1:a"}, want: pseudoVersion},
		{name: "installed tag", module: debug.Module{Version: "v1.2.0", Sum: "h1:a"}, want: "v1.2.0", released: true},
		{name: "package of a commit", linked: "1.2.0+7.g4ffc078", want: "1.2.0+7.g4ffc078"},
		{name: "package of the tag", linked: "1.2.0", want: "1.2.0", released: true},
	} {
		got, released := choose("1.2.0", test.linked, test.module)
		if got != test.want || released != test.released {
			t.Errorf("%s: version %q, released %t; want %q, %t", test.name, got, released, test.want, test.released)
		}
	}
}
