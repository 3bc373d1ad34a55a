using Flotilla.Contracts;
using Flotilla.Machines.Linux;
using Flotilla.Node.Operations.Leading;
using Flotilla.Raft;
using Flotilla.Topology.Gossip;

namespace Flotilla.Node.Tests.Parts;

/// <summary>The inputs of the leader placement rule: the load, the cores, and which nodes share a machine.</summary>
public sealed class LoadTests
{
    private const int Day = 24 * 3600;

    private readonly LoadHistory _history = new();
    private Instant _now;

    [Fact]
    public void The_wait_grows_to_a_week_and_is_short_again_after_a_further_week_without_a_busy_node()
    {
        Assert.Equal(600, WaitAfterBurst(), tolerance: 5.0);
        Run(5 * Day, 0);
        Assert.Equal(7 * Day, WaitAfterBurst(), tolerance: 5.0);
        Run(6 * Day, 0);
        Assert.Equal(7 * Day, WaitAfterBurst(), tolerance: 5.0);
        Run(7 * Day, 0);
        Assert.Equal(600, WaitAfterBurst(), tolerance: 5.0);
    }

    [Theory]
    [InlineData(LoadHistory.LightShare)]
    [InlineData(LoadHistory.BusyShare)]
    public void A_load_at_a_threshold_makes_little_gossip(double share)
    {
        var (noise, changes) = (new Random(1), 0);
        for (var second = 0; second < 3600; second++)
        {
            var before = _history.Level;
            Run(1, share + ((noise.NextDouble() - 0.5) / 10));
            changes += _history.Level == before ? 0 : 1;
        }

        Assert.InRange(changes, 1, 240);
    }

    [Theory]
    [InlineData("10.0.0.1:1", "10.0.0.2:1", true)]
    [InlineData("a.example:1", "b.example:1", true)]
    [InlineData("10.0.0.1:1", "10.0.0.1:2", false)]
    [InlineData("a.example:1", "A.example:2", false)]
    [InlineData("127.0.0.1:1", "127.0.0.2:1", false)]
    [InlineData("localhost:1", "10.0.0.2:1", false)]
    [InlineData("10.0.0.1:1", "[::1]:1", false)]
    [InlineData("10.0.0.1:1", null, false)]
    public void Loopback_addresses_and_equal_hosts_are_one_machine(string own, string? other, bool isElsewhere) =>
        Assert.Equal(isElsewhere, LeaderMover.IsElsewhere(HostPort.Parse(own), other));

    [Theory]
    [InlineData(0.5, "0::/", "cpu.max=50000 100000")]
    [InlineData(1.5, "0::/a/b", "a/b/cpu.max=max 100000", "a/cpu.max=150000 100000", "cpu.max=400000 100000")]
    [InlineData(0.25, "4:memory:/x\n1:cpu,cpuacct:/docker/1", "cpu/cpu.cfs_quota_us=25000", "cpu/cpu.cfs_period_us=100000")]
    [InlineData(null, "1:cpu:/", "cpu/cpu.cfs_quota_us=-1", "cpu/cpu.cfs_period_us=100000")]
    [InlineData(null, "0::/", "cpu.max=50000 0")]
    [InlineData(null, "0::/a")]
    [InlineData(null, "")]
    public void The_lowest_quota_of_the_control_groups_counts(double? cores, string groups, params string[] files)
    {
        var root = Directory.CreateTempSubdirectory("flotilla-quota-");
        try
        {
            foreach (var file in files.Select(static file => $"sys/fs/cgroup/{file}").Append($"proc/self/cgroup={groups}"))
            {
                var path = Path.Join(root.FullName, file.Split('=')[0]);
                Directory.CreateDirectory(Path.GetDirectoryName(path)!);
                File.WriteAllText(path, file.Split('=')[1] + "\n");
            }

            Assert.Equal(cores, CpuQuota.Read(root.FullName));
        }
        finally
        {
            root.Delete(recursive: true);
        }
    }

    private void Run(int seconds, double share)
    {
        for (var second = 0; second < seconds; second++)
        {
            _history.Add(share, isAnotherBusy: false, _now = _now.PlusMs(1000));
        }
    }

    /// <summary>Returns the quiet seconds until the load counts as light.</summary>
    private int WaitAfterBurst()
    {
        Run(10, 1);
        var seconds = 0;
        for (; _history.Level != NodeLoad.Light; seconds++)
        {
            Run(1, 0);
        }

        return seconds;
    }
}
