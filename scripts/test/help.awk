# Prints `make help`: the Makefile's targets that have a ## comment, in groups.
# The variables everyday, gate and periodic are lists of targets. Each appears in its first group.

function group(title, targets,    names, total, i) {
  printf "%s%s:\n", separator, title
  separator = "\n"
  total = split(targets, names, " ")
  for (i = 1; i <= total; i++) {
    if (!printed[names[i]]++) printf "  %-18s %s\n", names[i], help[names[i]]
  }
}

BEGIN { FS = ":.*## " }
/^[a-z-]+:.*## / {
  help[$1] = $2
  all = all " " $1
  if ($1 ~ /bench/) benchmarks = benchmarks " " $1
}
END {
  group("Everyday", everyday)
  group("Release gate", gate)
  group("Periodic checks", periodic)
  group("Benchmarks", benchmarks)
  group("Other", all)
}
