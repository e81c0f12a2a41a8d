package wire

// QueryArchive makes PathSnapshot send the archive file of that name instead of a snapshot.
const QueryArchive = "archive"
