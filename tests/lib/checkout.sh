# shellcheck shell=bash
# Keeps a copy of the checkout at one path, so that Cargo rebuilds only the crates that have changed.
#
# Cargo judges a file by its time and embeds its path in tests, and a fresh clone has new times and a new path.

# Gives the copy the commit and the files of the source, with its uncommitted and untracked ones. A file whose content
# is the same keeps its time. Ignored files are neither copied nor removed.
update_copy() { # source, copy; both absolute
  local source=$1 copy=$2 tree
  local in_source=(env GIT_INDEX_FILE="$copy/.git/source-index" git -C "$source" --git-dir="$copy/.git" --work-tree=.)
  git -c init.defaultBranch=main init -q "$copy" &&
    git -C "$copy" fetch -q --update-shallow "$source" HEAD &&
    git -C "$copy" update-ref --no-deref HEAD FETCH_HEAD &&
    "${in_source[@]}" read-tree HEAD &&
    "${in_source[@]}" add --all &&
    tree=$("${in_source[@]}" write-tree) || return
  # A cache that was restored from an archive has new inodes, which would make every file look changed.
  git -C "$copy" update-index -q --refresh >/dev/null || true
  git -C "$copy" read-tree --reset -u "$tree" && git -C "$copy" clean -q --force -d
}
