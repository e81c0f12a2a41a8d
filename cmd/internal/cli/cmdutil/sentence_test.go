package cmdutil

import "testing"

func TestSentence(t *testing.T) {
	s := Sentence("Revoked {versions} of {name}").WithVersions("version 2")
	if got, want := s.Past("{versions}"), "Revoked version 2 of {versions}."; got != want {
		t.Errorf("Past = %q, want %q", got, want)
	}
	if got, want := s.Infinitive("ci"), "revoke version 2 of ci"; got != want {
		t.Errorf("Infinitive = %q, want %q", got, want)
	}
	for _, invalid := range []Sentence{"", "Revoke {name}", "Revoked %s", "Revoked {key}", "Revoked {name}."} {
		if invalid.Check() == nil {
			t.Errorf("Check accepts %q", invalid)
		}
	}
}
