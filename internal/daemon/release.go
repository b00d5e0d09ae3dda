package daemon

// Release is the newest version in CHANGELOG.md. A release needs no git tag.
const Release = "0.20.0"
