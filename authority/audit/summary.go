package audit

import (
	"bytes"
	"cmp"
	"slices"
	"time"
)

// summary describes a sealed segment, so that a search can skip its blocks or add up its
// signatures. Verify recomputes everything except SealedAt from the records.
type summary struct {
	Header       []byte // the segment's first line, without the newline
	SealedAt     int64  // Unix milliseconds, by a clock that the cluster confirmed
	Blocks       []block
	Groups       []byte   // an encoded []group; a search decodes only those that it needs
	Certificates blockSet // blocks that announce a certificate
	Settled      *uint64  // Index of the last Settled record; nil if there is none
}

// block describes consecutive records that are compressed together.
type block struct {
	Size      uint32 // compressed
	PlainSize uint32 // of the original lines
	Records   uint32
	MinAt     int64 // Unix milliseconds
	MaxAt     int64
	Hash      hexHash // of the last record
}

// blockSet has bit i%64 set for block i. Beyond 64 blocks it may contain too many, never too few.
type blockSet uint64

func (s *blockSet) add(i int)     { *s |= 1 << (i % 64) }
func (s blockSet) has(i int) bool { return s&(1<<(i%64)) != 0 }

// group describes the records of a segment that share a key, a caller and a day.
type group struct {
	Key       string
	Version   uint64
	KID       string
	Principal string
	Day       string // UTC, as 2006-01-02
	Blocks    blockSet
	Records   uint64
	// Released counts the released signatures whose intent is in the same segment.
	Released uint64
	// Unpaired has the sequence numbers of intents and outcomes whose counterpart is not in
	// the segment, in ascending order.
	Unpaired []uint64
}

// summarizer computes a summary from the lines of a segment. It runs for every record that a
// node writes, so it allocates as little as possible.
type summarizer struct {
	summary
	groups  []group
	byName  map[string]int             // index in groups
	intents map[string][]pendingIntent // without an outcome so far, oldest first
	name    []byte                     // scratch

	current      block
	minAt, maxAt []byte // of current; the layout sorts like the time
}

type pendingIntent struct {
	group int
	seq   uint64
}

func newSummarizer(header []byte) *summarizer {
	return &summarizer{
		summary: summary{Header: bytes.Clone(header)},
		byName:  map[string]int{},
		intents: map[string][]pendingIntent{},
	}
}

// add adds a line, including its newline, to the current block. r is the result of scanLine.
func (s *summarizer) add(line []byte, r *rawRecord) error {
	index, err := s.groupOf(line, r)
	if err != nil {
		return err
	}
	s.groups[index].Records++
	s.groups[index].Blocks.add(len(s.Blocks))
	if s.current.Records == 0 || bytes.Compare(r.at, s.minAt) < 0 {
		s.minAt = append(s.minAt[:0], r.at...)
	}
	if s.current.Records == 0 || bytes.Compare(r.at, s.maxAt) > 0 {
		s.maxAt = append(s.maxAt[:0], r.at...)
	}
	s.current.Records++
	s.current.PlainSize += uint32(len(line))
	copy(s.current.Hash[:], r.hash)

	switch Kind(r.kind) {
	case Settled:
		s.Settled = new(r.index)
	case SignIntent:
		if bytes.HasPrefix(r.detail, []byte(certificateIntent)) {
			s.Certificates.add(len(s.Blocks))
		}
		s.pair(index, r)
	case SignReleased, SignRefused:
		s.pair(index, r)
	}
	return nil
}

func (s *summarizer) groupOf(line []byte, r *rawRecord) (int, error) {
	day := r.at[:len(time.DateOnly)]
	s.setName(r.keyPair, r.principal, day)
	if index, ok := s.byName[string(s.name)]; ok {
		return index, nil
	}
	e, _, err := parseLine(line[:len(line)-1], nil)
	if err != nil {
		return 0, err
	}
	s.byName[string(s.name)] = len(s.groups)
	s.groups = append(s.groups, group{Key: e.Key, Version: e.Version, KID: e.KID, Principal: e.Principal, Day: string(day)})
	return len(s.groups) - 1, nil
}

// pair matches an outcome with the oldest intent that has the same key pair, request and digest.
func (s *summarizer) pair(index int, r *rawRecord) {
	if len(r.kid) == 0 {
		return // refused before a key pair was chosen
	}
	s.setName(r.keyPair, r.requestID, r.digest)
	pending := s.intents[string(s.name)]
	switch {
	case Kind(r.kind) == SignIntent:
		s.intents[string(s.name)] = append(pending, pendingIntent{index, r.seq})
		return
	case len(pending) == 0:
		s.groups[index].Unpaired = append(s.groups[index].Unpaired, r.seq)
		return
	case len(pending) == 1:
		delete(s.intents, string(s.name))
	default:
		s.intents[string(s.name)] = pending[1:]
	}
	if Kind(r.kind) == SignReleased {
		s.groups[index].Released++
	}
}

// setName builds a map key from three fields. Lines contain no zero byte.
func (s *summarizer) setName(a, b, c []byte) {
	s.name = append(append(s.name[:0], a...), 0)
	s.name = append(append(s.name, b...), 0)
	s.name = append(s.name, c...)
}

// endBlock completes the current block, which was compressed to size bytes.
func (s *summarizer) endBlock(size uint32) error {
	minAt, minErr := time.Parse(instantLayout, string(s.minAt))
	maxAt, maxErr := time.Parse(instantLayout, string(s.maxAt))
	if cmp.Or(minErr, maxErr) != nil {
		return errLineForm
	}
	s.current.Size, s.current.MinAt, s.current.MaxAt = size, minAt.UnixMilli(), maxAt.UnixMilli()
	s.Blocks, s.current = append(s.Blocks, s.current), block{}
	return nil
}

// encode returns the finished summary. Equal records always give equal bytes.
func (s *summarizer) encode(sealedAt int64) ([]byte, error) {
	for _, pending := range s.intents {
		for _, p := range pending {
			s.groups[p.group].Unpaired = append(s.groups[p.group].Unpaired, p.seq)
		}
	}
	for i := range s.groups {
		slices.Sort(s.groups[i].Unpaired)
	}
	groups, err := marshalGroups(s.groups)
	if err != nil {
		return nil, err
	}
	s.Groups, s.SealedAt = groups, sealedAt
	return s.marshal()
}
