using Flotilla.Cli.Compatibility;
using Flotilla.Cli.Dev;
using Flotilla.Cli.Scaling;
using Flotilla.Cli.Tests.Fakes;
using Flotilla.Contracts;

namespace Flotilla.Cli.Tests.Scaling;

/// <summary>Which nodes are started, where, how often, and with which directory.</summary>
public sealed class Starting
{
    [Fact]
    public void A_node_that_does_not_come_up_is_started_ever_more_rarely()
    {
        var attempts = new StartAttempts();
        Assert.Null(attempts.ProblemOf("n4", "anything"));
        var begun = Enumerable.Range(0, 1000).Where(second => attempts.Begin("n4", TimeSpan.FromSeconds(second))).ToArray();
        Assert.Equal([0, 5, 15, 35, 75, 155, 315, 615, 915], begun);
        Assert.EndsWith("Its last line: port 8004 is in use", attempts.ProblemOf("n4", "port 8004 is in use"), StringComparison.Ordinal);
        Assert.True(attempts.Begin("n5", TimeSpan.FromSeconds(1000)));
        attempts.Forget([new NodeInfo("n4", null, 0, 0)]);
        Assert.Null(attempts.ProblemOf("n4", ""));
        Assert.True(attempts.Begin("n4", TimeSpan.FromSeconds(1000)));
    }

    [Fact]
    public void Ports_of_workers_with_names_of_their_own_are_taken()
    {
        var info = new ClusterInfo(0, [Worker("alice", 8001), Worker("w8002", 8002), Worker("w8004", 9000)], [], 1, []);
        Assert.Equal([8003, 8005], WorkerFleet.MissingPorts(8001, 5, info));
        Assert.Empty(WorkerFleet.MissingPorts(8001, 3, info));

        static NodeInfo Worker(string name, int port) => new(name, null, 0, 0) { Rpc = new HostPort("localhost", port) };
    }

    [Fact]
    public void A_node_joins_by_the_address_that_it_is_given()
    {
        var node = DevPlan.Join(5, new HostPort("127.0.0.1", 50053), 8000, 50050, "/data", ["--heartbeat", "20ms"]);
        Assert.EndsWith("--data-dir /data/n5 --join 127.0.0.1:50053 --heartbeat 20ms", node.CommandLine, StringComparison.Ordinal);
    }

    [Fact]
    public void A_directory_that_was_used_before_is_kept_beside_the_new_one()
    {
        var directory = Path.Combine(Terminal.TempDir(), "n4");
        NodeDirectory.SetAside(directory);
        foreach (var content in new[] { "first", "second" })
        {
            Directory.CreateDirectory(directory);
            File.WriteAllText(Path.Combine(directory, "log"), content);
            NodeDirectory.SetAside(directory);
            Assert.False(Directory.Exists(directory));
            Assert.Equal(content, File.ReadAllText(Path.Combine(directory + ".old", "log")));
        }

        Assert.Null(NodeDirectory.PidIn(directory, "n4"));
    }
}
