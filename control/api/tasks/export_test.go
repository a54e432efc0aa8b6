package tasks

// MaxScanned lets the external tests make more tasks than one page examines.
const MaxScanned = maxScanned
