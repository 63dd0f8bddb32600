// test_go_example.py puts these tests into a package below a copy of examples/go, and selects them
// by name. Several of them fail on purpose.
package checks

import (
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"billing/kcluster"
)

func expectRecords(t *testing.T, cluster *kcluster.Cluster, topic string, want int) {
	t.Helper()
	text := cluster.Run("consume", topic, "--from", "start", "--exit")
	if got := strings.Count(text, "\n"); got != want {
		t.Fatalf("%s has %d records, want %d", topic, got, want)
	}
}

func TestPassesWithEachMethod(t *testing.T) {
	cluster := kcluster.Start(t)
	if cluster.Environment["KAFKA_BOOTSTRAP_SERVERS"] != strings.Join(cluster.Bootstrap, ",") {
		t.Fatal(cluster.Environment, cluster.Bootstrap)
	}
	first, second := cluster.Fault("link", "1-2", "--delay", "1ms"), cluster.Fault("link", "1-3", "--delay", "1ms")
	cluster.Heal(first)
	if left := cluster.Fault("ls"); left != second {
		t.Fatalf("fault %q is left, want %q", left, second)
	}
	cluster.Heal()
	if left := cluster.Fault("ls"); left != "" {
		t.Fatalf("fault %q is left", left)
	}
	cluster.Run("topic", "create", "visits", "-X", "retention.ms=3600000")
	cluster.Run("produce", "visits", "home")
	cluster.Clock("advance", "2h")
	expectRecords(t, cluster, "visits", 0)
	cluster.Kill("--leader-of", "orders-0")
	cluster.Wait("leader", "orders-0")
}

func TestPassesInParallel(t *testing.T) {
	names := map[string]bool{}
	t.Cleanup(func() {
		if len(names) != 1 {
			t.Errorf("the clusters are %v, want one", names)
		}
	})
	for number := range 4 {
		t.Run(strconv.Itoa(number), func(t *testing.T) {
			t.Parallel()
			cluster := kcluster.Start(t)
			names[cluster.Name] = true
			t.Cleanup(func() { expectRecords(t, cluster, "invoices", 1) })
			expectRecords(t, cluster, "orders", 3)
			cluster.Run("produce", "invoices", "mine")
		})
	}
}

func TestPassesWithASubtest(t *testing.T) {
	kcluster.Start(t).Run("produce", "invoices", "mine")
	expectRecords(t, kcluster.Start(t), "invoices", 1)
	t.Run("inner", func(t *testing.T) { expectRecords(t, kcluster.Start(t), "invoices", 1) })
	t.Run("GET /orders", func(t *testing.T) {
		t.Run("deeper", func(t *testing.T) { expectRecords(t, kcluster.Start(t), "invoices", 1) })
		expectRecords(t, kcluster.Start(struct{ testing.TB }{t}), "invoices", 1)
	})
}

// The second test asks while the first has the cluster, so it has to wait, and its turn never comes.
func TestSlashMakesNoSubtest(t *testing.T) {
	hasCluster, hasAsked := make(chan struct{}), make(chan struct{})
	t.Run("orders", func(t *testing.T) {
		t.Parallel()
		func() { defer close(hasCluster); kcluster.Start(t) }()
		<-hasAsked
	})
	t.Run("orders/new", func(t *testing.T) {
		t.Parallel()
		defer close(hasAsked)
		<-hasCluster
		kcluster.TurnTimeout = 10 * time.Millisecond
		kcluster.Start(t)
	})
}

func TestFailsAfterAKill(t *testing.T) {
	cluster := kcluster.Start(t)
	cluster.Kill("2", "--wait", "detected")
	cluster.Kill("9")
	fmt.Println("the test goes on")
}

func TestDeathFailsThisTest(t *testing.T) {
	cluster := kcluster.Start(t)
	child, err := exec.Command("pgrep", "-P", strconv.Itoa(os.Getpid())).Output()
	if err != nil {
		t.Fatal(err)
	}
	pid, err := strconv.Atoi(strings.TrimSpace(string(child)))
	if err != nil {
		t.Fatal(err)
	}
	process, _ := os.FindProcess(pid)
	if err := process.Kill(); err != nil {
		t.Fatal(err)
	}
	cluster.Heal()
}

func TestDeathSparesTheNextTest(t *testing.T) {
	cluster := kcluster.Start(t)
	expectRecords(t, cluster, "orders", 3)
	cluster.Run("down")
}

func TestDeathByDownSparesTheLastTest(t *testing.T) {
	expectRecords(t, kcluster.Start(t), "orders", 3)
}

func TestTurnIsKeptByALateParallel(t *testing.T) {
	kcluster.Start(t)
	t.Parallel()
}

func TestTurnNeverComes(t *testing.T) {
	kcluster.TurnTimeout = 10 * time.Millisecond
	kcluster.Start(t)
}

// The last test waits for twice the limit, but no test keeps the cluster for that long.
func TestQueueIsLongerThanTheLimit(t *testing.T) {
	t.Run("start", func(t *testing.T) { kcluster.Start(t) })
	kcluster.TurnTimeout = 3 * time.Second
	for number := range 13 {
		t.Run(strconv.Itoa(number), func(t *testing.T) {
			t.Parallel()
			kcluster.Start(t)
			time.Sleep(kcluster.TurnTimeout / 6)
		})
	}
}

// The holder's command waits for a record, which is sent only when the waiter has failed.
func TestOverdueInACommand(t *testing.T) {
	kcluster.TurnTimeout = 10 * time.Millisecond
	names := make(chan string, 1)
	t.Run("holder", func(t *testing.T) {
		t.Parallel()
		defer close(names)
		cluster := kcluster.Start(t)
		names <- cluster.Name
		cluster.Wait("records", "invoices", "1", "--timeout", "20s")
		t.Run("inner", func(t *testing.T) { expectRecords(t, kcluster.Start(t), "invoices", 1) })
		expectRecords(t, kcluster.Start(t), "invoices", 1)
	})
	t.Run("waiter", func(t *testing.T) {
		t.Parallel()
		defer exec.Command("kcluster", "produce", "invoices", "book", "-c", <-names).Run()
		time.Sleep(200 * time.Millisecond) // No event tells that the holder's command has begun.
		kcluster.Start(t)
	})
}

// renamed hides whose subtest it is, as a test framework with names of its own can.
type renamed struct{ testing.TB }

func (renamed) Name() string { return "a scenario" }

func TestRelativeIsTheParent(t *testing.T) {
	kcluster.TurnTimeout = 10 * time.Millisecond
	kcluster.Start(t)
	t.Run("waiter", func(t *testing.T) { kcluster.Start(renamed{t}) })
}

// The subtest goes on only when the function of its parent has ended.
func TestRelativeIsTheSubtest(t *testing.T) {
	kcluster.TurnTimeout = 10 * time.Millisecond
	t.Run("holder", func(t *testing.T) { kcluster.Start(t); t.Parallel() })
	kcluster.Start(t)
}

func TestHeld(t *testing.T) {
	kcluster.Start(t)
	if err := os.WriteFile("../held.pid", []byte(strconv.Itoa(os.Getpid())), 0o600); err != nil {
		t.Fatal(err)
	}
	select {}
}
