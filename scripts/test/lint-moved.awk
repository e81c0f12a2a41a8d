# Prints the findings of golangci-lint, except those on moved lines, and fails if any remain.
# --new-from-rev follows renamed files, but takes a declaration in another file for new.
# Each line that the diff removes excuses one line with the same fingerprint.

# fingerprint returns the sorted words of a line in lower case, without the names of our
# packages, so that s.flush(w) matches cmdutil.Flush(s, w).
function fingerprint(line,    words, sorted, total, n, i, j, out) {
  total = split(tolower(line), words, /[^a-z0-9_%]+/)
  for (i = 1; i <= total; i++) {
    if (words[i] == "" || words[i] in packages) continue
    for (j = ++n; j > 1 && sorted[j - 1] > words[i] ""; j--) sorted[j] = sorted[j - 1]
    sorted[j] = words[i] ""
  }
  for (i = 1; i <= n; i++) out = out " " sorted[i]
  return out
}

function source(file, number,    line) {
  while (number-- > 0) if ((getline line < file) <= 0) return ""
  close(file)
  return line
}

part == "packages" { packages[$2] }
part == "diff" && /^-/ { removed[fingerprint(substr($0, 2))]++ }
part == "findings" && !seen[$0]++ {
  if ($0 ~ /^[^:]+\.go:[0-9]+:.*\([a-z]+\)$/ && $0 !~ /\(typecheck\)$/) {
    split($0, position, ":")
    key = fingerprint(source(position[1], position[2]))
    if (key != "" && removed[key]-- > 0) next
  }
  print
  failed = 1
}
END { exit failed }
