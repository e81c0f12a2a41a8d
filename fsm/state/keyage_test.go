package state_test

import (
	"testing"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestKeyAgeOutlastsArchiving(t *testing.T) {
	p := withArchive(newPKI(t))
	first := p.issued("a.test", "web-01")
	p.pass(lifecycle.Hour)
	next := p.leafForm("a.test")
	next.spki = first.spki
	it := p.item(next, "web-01")
	p.renewing(&it, first.serial)
	p.announce(it)
	p.each(p.record(next), "")

	p.pass(32 * lifecycle.Day)
	p.mustSystem(archiveCerts(true, first.serial))
	if c, err := p.l.View().Certificate(first.serial); c != nil || err != nil {
		t.Fatalf("the first certificate was not archived: %+v, %v", c, err)
	}
	if got, err := p.l.View().KeySince(it.SPKIHash); got != first.serial.At() || err != nil {
		t.Errorf("KeySince = %s, %v; want %s", got, err, first.serial.At())
	}
}

func TestAnnouncedCertificateDoesNotAgeItsKey(t *testing.T) {
	p := newPKI(t)
	it := p.item(p.leafForm("a.test"), "web-01")
	p.announce(it)
	if got, err := p.l.View().KeySince(it.SPKIHash); got != 0 || err != nil {
		t.Errorf("KeySince = %s, %v; want 0", got, err)
	}
}
