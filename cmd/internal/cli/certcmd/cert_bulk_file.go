package certcmd

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

// listed is a serial number and its line in the file.
type listed struct {
	line    int
	role    lineRole
	serial  string // "" if the text is not even hex
	decimal string // the serial number if the line is decimal; "" = it cannot be
	notOwn  error  // why the cluster cannot have issued it; the error unless it was imported
}

// selectListed adds the certificates that --file lists. If the first serial number of a line is unknown,
// it refuses the whole file, which may belong to another cluster. A problem with a further value is only
// returned as a mistake.
func selectListed(s *cmdutil.Session, c *client.Client, b *bulk) (mistake, err error) {
	first, further, err := readListed(s)
	if err != nil {
		return nil, err
	}
	progress := s.StartProgress("finding certificates")
	defer progress.Stop()
	find := func(add func(*wire.Certificate)) error {
		done := 0
		for some := range slices.Chunk(first, wire.MaxSerials) {
			rows, err := lookUp(s, c, some)
			if err != nil {
				return err
			}
			for _, l := range some {
				row, err := l.choose(s, c, rows)
				if err != nil {
					return err
				}
				add(row)
			}
			done += len(some)
			progress.Setf("finding certificates: %d of %d", done, len(first))
		}
		return nil
	}
	if len(s.SelectorValues("file")) > 1 { // the command continues without a refused file, so it must add nothing
		if err := find(func(*wire.Certificate) {}); err != nil {
			return nil, err
		}
	}
	if err := find(b.add); err != nil {
		return nil, err
	}
	return selectFurther(s, c, b, further)
}

// readListed returns the first value of each line of --file, and the other values that may be serial numbers.
func readListed(s *cmdutil.Session) (first, further []listed, err error) {
	file := s.String("file")
	content, err := s.ReadFile(file, maxSerialFile)
	if err != nil {
		return nil, nil, err
	}
	items, err := userinput.List(file, content, "serial", "serial number")
	if err != nil {
		return nil, nil, err
	}
	seen := map[lineValue]bool{}
	for _, item := range items {
		for _, value := range valuesOnLine(item) {
			serial, err := parseSerial(value.text)
			l := listed{line: item.Line, role: value.role, serial: serial.String()}
			if err != nil {
				l.notOwn = cmdutil.Usagef("line %d of %s: %v", item.Line, file, err)
				l.serial = parseImportedSerial(value.text)
				l.decimal = asDecimal(l.serial)
			}
			switch {
			case l.role == firstValue && l.serial == "":
				return nil, nil, l.notOwn
			case l.role == firstValue:
				first = append(first, l)
			case !seen[value]:
				seen[value] = true
				further = append(further, l)
			}
		}
	}
	return first, further, nil
}

// selectFurther adds the further serial numbers of the lines, and returns a mistake if it leaves any out.
func selectFurther(s *cmdutil.Session, c *client.Client, b *bulk, further []listed) (mistake, err error) {
	rows, err := lookUpFurther(s, c, further)
	if err != nil {
		return nil, err
	}
	var leftOut []listed
	for _, l := range further {
		if l.role != furtherSerial {
			continue
		}
		found := rows[l.serial]
		if len(found) == 0 {
			found = rows[l.decimal]
		}
		if len(found) == 0 || (len(found) > 1 && found[0].Imported) {
			leftOut = append(leftOut, l)
			continue
		}
		b.add(found[0])
	}
	unselected := func(row *wire.Certificate) bool { return !b.seen[row.Issuer+" "+row.Serial] }
	for _, l := range further {
		found := slices.Concat(rows[l.serial], rows[l.decimal])
		damaged := len(found) == 0 && (l.notOwn == nil || l.serial == "") // of the cluster's form, or with a typo
		if l.role == otherColumn && (damaged || slices.ContainsFunc(found, unselected)) {
			leftOut = append(leftOut, l)
		}
	}
	if len(leftOut) == 0 {
		return nil, nil
	}
	l, problem := leftOut[0], "is not the serial number of one known certificate"
	if l.role == otherColumn {
		problem = "may or may not be meant as a serial number"
	}
	return &cmdutil.Error{ErrorInfo: cmdutil.ErrorInfo{
		Message: fmt.Sprintf("line %d of %s has a further value that %s, so it was ignored (%d in all)", l.line, s.String("file"), problem, len(leftOut)),
		Hint:    "write one serial number on each line, or add a heading row with a column named serial",
	}}, nil
}

// lookUpFurther is lookUp for any number of values, which may also be decimal or no serial numbers at all.
func lookUpFurther(s *cmdutil.Session, c *client.Client, further []listed) (map[string][]*wire.Certificate, error) {
	errNoImportedCA := errors.New("the cluster has no imported CA")
	var own, foreign []listed // without an imported CA, a request with any foreign serial number is refused
	for _, l := range further {
		if l.notOwn == nil {
			own = append(own, l)
			continue
		}
		for _, serial := range []string{l.serial, l.decimal} {
			if serial != "" {
				foreign = append(foreign, listed{serial: serial, notOwn: errNoImportedCA})
			}
		}
	}
	all := map[string][]*wire.Certificate{}
	for _, group := range [][]listed{own, foreign} {
		for some := range slices.Chunk(group, wire.MaxSerials) {
			rows, err := lookUp(s, c, some)
			if errors.Is(err, errNoImportedCA) {
				break
			}
			if err != nil {
				return nil, err
			}
			maps.Copy(all, rows)
		}
	}
	return all, nil
}

// isRefusal reports whether an error concerns the input, so that other input may still succeed.
func isRefusal(err error) bool {
	exit := cmdutil.DescribeError(err).Exit
	return exit == cmdutil.ExitRefused || exit == cmdutil.ExitUsage
}

// lookUp asks the cluster for the certificates of some lines, and returns them by serial number.
func lookUp(s *cmdutil.Session, c *client.Client, some []listed) (map[string][]*wire.Certificate, error) {
	serials := make([]string, len(some))
	for i, l := range some {
		serials[i] = l.serial
	}
	page, err := c.Certificates(s.Ctx, client.Query(wire.QuerySerials, strings.Join(serials, ",")))
	if i := slices.IndexFunc(some, func(l listed) bool { return l.notOwn != nil }); i >= 0 && wire.CodeOf(err) == wire.Invalid {
		return nil, some[i].notOwn // the cluster has no imported CA
	}
	if err != nil {
		return nil, err
	}
	rows := map[string][]*wire.Certificate{}
	for i, row := range page.Items {
		sameIssuer := func(other *wire.Certificate) bool { return other.Issuer == row.Issuer }
		if cmp.Or(s.String("issuer"), row.Issuer) == row.Issuer && !slices.ContainsFunc(rows[row.Serial], sameIssuer) {
			rows[row.Serial] = append(rows[row.Serial], &page.Items[i])
		}
	}
	return rows, nil
}

// choose returns the line's certificate from the result of lookUp.
func (l listed) choose(s *cmdutil.Session, c *client.Client, rows map[string][]*wire.Certificate) (*wire.Certificate, error) {
	found := rows[l.serial] // imported certificates come last
	switch {
	case len(found) > 1 && found[0].Imported:
		return nil, cmdutil.Usagef("line %d of %s: both %s and %s have a certificate with the serial %s: add --issuer NAME",
			l.line, s.String("file"), found[0].Issuer, found[1].Issuer, l.serial)
	case len(found) == 0 && l.notOwn != nil && l.decimal != "":
		decimal := listed{line: l.line, serial: l.decimal, notOwn: l.notOwn}
		rows, err := lookUp(s, c, []listed{decimal})
		if err != nil {
			return nil, err
		}
		return decimal.choose(s, c, rows)
	case len(found) == 0 && l.notOwn != nil:
		return nil, fmt.Errorf("%w, and no imported certificate has it", l.notOwn)
	case len(found) == 0:
		return nil, fmt.Errorf("line %d of %s: %w", l.line, s.String("file"), wire.Errorf(wire.CertificateNotFound, "no certificate has the serial %s", l.serial).WithHint("chancery cert list"))
	}
	return found[0], nil
}
