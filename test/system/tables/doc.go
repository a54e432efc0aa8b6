// Package tables tests the CSV files of batches with the programs that read them, and measures the memory for a
// million rows. `make test-csv` runs the tests.
package tables
