package billing

import (
	"encoding/json"
	"maps"
	"strings"
	"testing"

	"billing/kcluster"
)

func TestEachOrderGetsAnInvoice(t *testing.T) {
	cluster := kcluster.Start(t)
	startService(t, cluster)
	cluster.Run("produce", "orders", `{"id": 4, "euros": 7}`)
	expectInvoices(t, cluster, map[int]int{1: 2500, 2: 4000, 3: 9000, 4: 700})
}

// With acks=1 in the service, this test fails.
func TestNoInvoiceIsLostWhenTheLeaderDies(t *testing.T) {
	cluster := kcluster.Start(t)
	// The leader holds the first invoices back until its followers are paused. So it dies with
	// records that no other broker has.
	held := cluster.Fault("request", "--api", "Produce", "--topic", "invoices", "--delay", "500ms", "--times", "1")
	startService(t, cluster)
	cluster.Fault("wait", held)
	cluster.Kill("--leader-of", "invoices-0", "--pause-followers", "--restart-after", "100ms")
	expectInvoices(t, cluster, map[int]int{1: 2500, 2: 4000, 3: 9000})
}

// startService runs the service until the test ends, so that it never meets the next reset.
func startService(t *testing.T, cluster *kcluster.Cluster) {
	ended := make(chan error, 1)
	go func() { ended <- Serve(t.Context(), cluster.Bootstrap) }()
	t.Cleanup(func() {
		if err := <-ended; err != nil {
			t.Errorf("the service has failed: %v", err)
		}
	})
}

// expectInvoices waits until all orders are done, and compares the cents of each. It allows
// duplicates.
func expectInvoices(t *testing.T, cluster *kcluster.Cluster, want map[int]int) {
	t.Helper()
	cluster.Wait("group", "billing", "--no-lag")
	got := map[int]int{}
	for line := range strings.Lines(cluster.Run("consume", "invoices", "--from", "start", "--exit")) {
		var invoice Invoice
		if err := json.Unmarshal([]byte(line), &invoice); err != nil {
			t.Fatal(err)
		}
		got[invoice.Order] = invoice.Cents
	}
	if !maps.Equal(got, want) {
		t.Errorf("the invoices are %v, want %v", got, want)
	}
}
