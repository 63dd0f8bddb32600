// test_go_example.py puts these tests into a package of their own, below a copy of examples/go.
package kept

import (
	"os"
	"testing"

	"billing/kcluster"
)

var name string

func TestMain(m *testing.M) {
	cluster, err := kcluster.Keep()
	if err != nil {
		panic(err)
	}
	name = cluster.Name
	cluster.Run("produce", "invoices", "before")
	os.Exit(m.Run())
}

func TestLeavesADeadBrokerAndAFault(t *testing.T) {
	cluster := kcluster.Start(t)
	cluster.Fault("link", "1-3", "--delay", "1ms")
	cluster.Kill("2")
	if _, err := kcluster.Keep(); err == nil {
		t.Fatal("Keep was accepted inside a test")
	}
}

func TestFindsTheRecordsAndNoFault(t *testing.T) {
	cluster := kcluster.Start(t)
	if cluster.Name != name || cluster.Fault("ls") != "" {
		t.Fatal(cluster.Name, cluster.Fault("ls"))
	}
	cluster.Kill("2") // This fails if the broker is still dead.
	if text := cluster.Run("consume", "invoices", "--from", "start", "--exit"); text != "before\n" {
		t.Fatalf("the records are %q", text)
	}
}
