using System.Text.RegularExpressions;

namespace Flotilla.Tidy.Tests;

/// <summary>Tests poll in real time only for state that can't be simulated, and that announces no change.</summary>
public sealed partial class PollingTests
{
    /// <summary>The beginnings of the paths that may poll, after <c>tests/Flotilla.</c>.</summary>
    private static readonly string[] Allowed =
    [
        // Other processes, which must be asked.
        "Cli.Tests/Dev/Running.cs",
        "Cli.Tests/FromRedis/Connecting.cs",
        "Cluster.Tests/",
        "Extensions.Tests/ProcessTests.cs",
        "Extensions.Tests/Queues/QueueQuotaTests.cs",
        "Shards.Tests/Redis/Comparison/SideBySide.cs",

        // Libraries with their own threads and clocks: the caches, RocksDB and the garbage collector.
        "Extensions.Tests/CacheInvalidationTests.cs",
        "Extensions.Tests/CacheOutageTests.cs",
        "Extensions.Tests/CacheTests.cs",
        "Extensions.Tests/Contracts/",
        "Extensions.Tests/HybridCacheTests.cs",
        "Extensions.Tests/LockTests.cs",
        "Extensions.Tests/Stress/",
        "Extensions.Tests/TelemetryTests.cs",
        "Storage.Tests/Records/CompactionTests.cs",
        "Storage.Tests/Records/RocksDiskTests.cs",

        // Kestrel, TLS, the kernel's sockets, and real threads.
        "Cli.Tests/Commands/Full_quotas.cs",
        "Cli.Tests/FromRedis/Following/Following_under_faults.cs",
        "Client.Tests/Over_TLS.cs",
        "Extensions.Tests/HostingTests.cs",
        "Node.Tests/AuditTests.cs",
        "Node.Tests/InsightTests.cs",
        "Node.Tests/Parts/LastPromisesTests.cs",
        "Node.Tests/Redis/BlockingTests.cs",
        "Node.Tests/Redis/PermissionsTests.cs",
        "Server.Tests/Http/BatchTests.cs",
        "Server.Tests/Http/ConnectionLimitTests.cs",
        "Server.Tests/Http/HostingTests.cs",
        "Server.Tests/Http/HttpFixture.cs",
        "Server.Tests/Redis/ConnectionTests.cs",
        "Wire.Tests/Sockets/",
    ];

    [GeneratedRegex(@"\bEventually\.IsTrueAsync\b|\bSpinWait\.SpinUntil\b", RegexOptions.CultureInvariant)]
    private static partial Regex Poll();

    [Fact]
    public void Only_the_listed_places_poll_in_real_time() =>
        Findings.None(
            Repository.CSharp.Where(file => file.IsUnder("tests") && !MayPoll(file)).SelectMany(file => Repository.Matches(file, Poll())),
            "Use [SimulatedFact] with Claim.WithinAsync, or wait for a Notifier. If neither can work, list the file in PollingTests:");

    private static bool MayPoll(SourceFile file) =>
        Array.Exists(Allowed, place => file.Path.StartsWith($"tests/Flotilla.{place}", StringComparison.Ordinal));
}
