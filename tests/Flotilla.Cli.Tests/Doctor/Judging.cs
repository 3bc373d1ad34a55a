using System.Net.Sockets;
using Flotilla.Cli.Doctor;
using Flotilla.Contracts;
using Flotilla.Contracts.Http;
using Flotilla.Node;
using Flotilla.Raft;
using Flotilla.Server;
using Flotilla.Server.Status;

namespace Flotilla.Cli.Tests.Doctor;

/// <summary>Each finding of <c>doctor</c>, from healthy facts with one change.</summary>
public sealed class Judging
{
    private const string Metrics = "wal_sync_seconds_sum 1,wal_sync_seconds_count 1000,disk_free_bytes 400,disk_reserve_bytes 100,"
        + "memory_used_bytes 85,memory_budget_bytes 100";

    private static readonly HostPort Address = new("192.0.2.1", 8001);
    private static readonly TimeSpan Year = TimeSpan.FromDays(365);
    private static readonly PortFacts Port = new("--http", Address, Error(SocketError.AddressAlreadyInUse));

    private static readonly NodeSettings Settings = new()
    {
        Options = new NodeOptions { NodeId = new NodeId("n1"), Http = Address, Rpc = default, DataDir = "d", InitialCluster = [] },
    };

    private static readonly DiskFacts Disk =
        new("d") { Owner = "n1", Process = new(7, 200, [8001]), FreeBytes = 1 << 30, Sync = TimeSpan.FromMilliseconds(10) };

    private static readonly MachineFacts Healthy = new(Settings)
    {
        Disk = Disk,
        IsClockSynchronized = true,
        MaxOpenFiles = 8192,
        MemoryBytes = 256 << 20,
        Cores = 2,
        Ports = [Port],
        Certificates = new(Year, Year),
    };

    private static readonly NodeDocument First = new("n1", "127.0.0.1:1", null, null, true) { Release = "1.8.0", ClockAheadMs = 0 };
    private static readonly NodeDocument Second = First with { Id = "n2" };

    private static readonly StatusDocument Status =
        new("n1", false, "1", [First, Second], [new(1, "active", "raft", "n1", 1, ["n1"], ["n2"], [], 1, [], "1")], 0)
        {
            LastBackup = new(1, 3_600_000, 1),
        };

    [Fact]
    public void Settings_and_limits()
    {
        Finds("", Healthy);
        Finds("bad settings", Healthy with { Settings = Settings with { Refusal = "no" } });
        Finds("warning settings", Healthy with { Settings = Settings with { Warnings = ["odd"] } });
        Finds("warning clocks", Healthy with { IsClockSynchronized = false });
        Finds("warning open-files", Healthy with { MaxOpenFiles = 8191 });
        Finds("warning open-files", Disk with { Process = new(7, 4097, [8001]) });
        Finds("bad memory", Healthy with { MemoryBytes = 255 << 20 });
        Finds("warning memory", Healthy with { Settings = Settings with { Memory = 257 << 20 } });
        Assert.All(MachineChecks.Of(new MachineFacts(new NodeSettings())), static finding => Assert.Equal("unchecked", finding.Level));
    }

    [Theory]
    [InlineData(1, "1 CPU core and one event loop, so one shard is enough")]
    [InlineData(3, "3 CPU cores and one event loop")]
    [InlineData(4, "2 event loops. It needs replicas of 2 shards")]
    [InlineData(16, "8 event loops. It needs replicas of 8 shards")]
    public void The_shards_that_a_machine_needs(int cores, string advice)
    {
        var finding = Assert.Single(MachineChecks.Of(Healthy with { Cores = cores }), static one => one.Check == "cpu");
        Assert.Equal("ok", finding.Level);
        Assert.Contains(advice, finding.Text, StringComparison.Ordinal);
    }

    [Fact]
    public void Disks()
    {
        Finds("warning sync", Disk with { Sync = TimeSpan.FromMilliseconds(11) });
        Finds("bad sync", Disk with { Sync = TimeSpan.FromMilliseconds(101) });
        Finds("warning disk", Disk with { FreeBytes = 1023 << 20 });
        Finds("bad disk", Disk with { FreeBytes = 255 << 20 });
        Finds("warning disk", Disk with { FileSystem = "tmpfs" });
        Finds("bad data", Disk with { Owner = "n2" });
        Finds("bad data, bad ports", Disk with { Process = null });
        Finds("bad data, unchecked sync", Disk with { Failure = new TimeoutException(), Sync = null });
        Finds("bad data, unchecked disk", Disk with { Failure = new IOException(), FreeBytes = null });
        Finds("warning data, unchecked ports", Disk with { Failure = new UnauthorizedAccessException(), Process = null });
    }

    [Fact]
    public void Ports_addresses_and_certificates()
    {
        Finds("bad ports", Disk with { Process = new(7, 200, [8002]) });
        Finds("bad ports", Healthy with { Ports = [Port with { Failure = Error(SocketError.AddressNotAvailable) }] });
        Finds("bad ports", Healthy with { Ports = [Port, new("--resp", new HostPort("0.0.0.0", 8001), null)] });
        Finds("warning addresses", Healthy with { AddressWarnings = ["only here"] });
        Finds("warning addresses", Healthy with { Peers = [(Address, Error(SocketError.TimedOut)), (Address, null)] });
        Finds("unchecked addresses", Healthy with { Peers = [(Address, Error(SocketError.ConnectionRefused))] });
        Finds("warning certificates", Healthy with { Certificates = null });
        Finds("warning certificates", Healthy with { Certificates = new(TimeSpan.FromDays(13), Year) });
        Finds("warning certificates", Healthy with { Certificates = new(Year, TimeSpan.FromDays(59)) });
        Finds("bad certificates", Healthy with { Certificates = new(Year, -Year) });
        Finds("bad certificates", Healthy with { Certificates = new(Year, Year, "it is not from the CA") });
    }

    [Fact]
    public void The_status_of_a_cluster()
    {
        Finds("", Status);
        Finds("bad status", Status with { Shards = [] });
        Finds("bad status, unchecked clocks", Status with { Nodes = [First, Second with { Alive = false }] });
        Finds("warning clocks", Status with { Nodes = [First, Second with { ClockAheadMs = 1001 }] });
        Finds("warning releases", Status with { Nodes = [First, Second with { Release = "1.7.0" }] });
        Finds("warning releases", Status with { Upgrade = new(7, 8, []) });
        Finds("warning certificates", Status with { Problems = [new(StatusProblem.Warning, "any") { Kind = StatusKinds.Certificate }] });
        Finds("warning load", Status with { Problems = [new(StatusProblem.Warning, "a certificate") { Kind = StatusKinds.Overloaded }] });
        Finds("warning backup", Status with { LastBackup = LastBackupDocument.None });
        Finds("warning backup", Status with { LastBackup = new(1, 3_600_001, 1) });
        Finds("warning backup", Status with { LastBackup = new(1, -60_000, 1) });
        Finds("unchecked backup", Status with { LastBackup = null });
    }

    [Fact]
    public void The_metrics_of_a_node()
    {
        Finds("", Status, Reported(Metrics));
        Finds("warning sync", Status, Reported($"{Metrics},wal_sync_seconds_sum 11"));
        Finds("unchecked sync", Status, Reported($"{Metrics},wal_sync_seconds_count 9"));
        Finds("bad disk", Status, Reported($"{Metrics},disk_free_bytes 99"));
        Finds("warning memory", Status, Reported($"{Metrics},memory_used_bytes 86"));
        Finds("warning certificates", Status, Reported(Metrics) with { Node = First with { Http = $"{Address}" } });
        Finds("warning addresses", Status, Reported("") with { Failure = "no answer" });
        Finds("unchecked disk, unchecked memory, unchecked sync", Status, Reported(""));

        static NodeFacts Reported(string metrics) =>
            new(First, ClusterProbe.MetricsIn(string.Concat(metrics.Split(',').Select(static line => $"flotilla_{line}\n"))));
    }

    private static SocketException Error(SocketError code) => new((int)code);

    private static void Finds(string expected, DiskFacts disk) => Finds(expected, Healthy with { Disk = disk });

    private static void Finds(string expected, MachineFacts facts) => Finds(expected, MachineChecks.Of(facts));

    private static void Finds(string expected, StatusDocument status, params NodeFacts[] nodes)
    {
        var facts = new ClusterFacts(status with { Problems = ClusterProblems.Of(status, [], status.Problems ?? [], []) }, nodes);
        Finds(expected, ClusterChecks.Of(facts, TimeSpan.FromHours(1)).Where(static finding => finding.Check != "machines"));
    }

    private static void Finds(string expected, IEnumerable<Diagnosis> findings) => Assert.Equal(
        expected, string.Join(", ", findings.Where(static one => one.Level != "ok").Select(static one => $"{one.Level} {one.Check}")));
}
