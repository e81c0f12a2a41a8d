// Package snapshot defines the file format in which a whole state is copied: to the disk,
// to a node that is far behind, or to a person.
//
//	offset size
//	0      8    magic "CHCYSNAP"
//	8      2    container version, 1, big endian like every number here
//	10     4    header length
//	14     -    header: CBOR in deterministic form
//	-      32   SHA-256 of everything before it
//	            then for each table that has rows, in the order of state.Tables:
//	-      1+1  'T', length of the name; the name
//	            then for each row, in key order:
//	-      1+8  'R', key length (4), row length (4); key; row
//	-      1+8  'E', number of rows of the table
//	-      1    'Z'
//	-      32   SHA-256 of everything before it
//	            then, from state format 5 on, for each of up to 64 signatures:
//	-      1+2  'S', length; a node's armored SSH signature
//
// Up to the signatures, all nodes write the same bytes for the same position. So the file
// contains no time, node or file name. It omits empty tables, so a binary that knows more
// tables also writes the same.
//
// Threat model: a snapshot may be truncated, damaged, forged, or of another cluster. A
// Reader computes the state digest and the log root from the rows, and compares them with
// the header, the meta row and the trailer. It returns rows before it has seen the trailer,
// so the caller must discard them if Rows fails. It holds one row in memory, whatever
// lengths the file claims. Only Reader.Authenticate verifies the signatures, and so detects a
// forgery whose hashes are consistent.
//
// A Reader or writer belongs to one goroutine.
package snapshot
