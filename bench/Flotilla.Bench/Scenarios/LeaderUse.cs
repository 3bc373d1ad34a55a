using Flotilla.Bench.Results;
using Flotilla.Bench.Servers;

namespace Flotilla.Bench.Scenarios;

/// <summary>The figures of <c>--details</c>: what the leading node uses for one operation.</summary>
internal sealed class LeaderUse(NodeCluster nodes, Server leader, double readsBefore)
{
    private const string Reads = "flotilla_record_reads_total";
    private readonly List<ThreadUse> _threadsBefore = leader.Process.Threads();

    public static async Task<LeaderUse> BeginAsync(NodeCluster nodes)
    {
        var leader = await nodes.LeaderAsync();
        return new LeaderUse(nodes, leader, await nodes.MetricAsync(leader, Reads));
    }

    public async Task<Figure[]> EndAsync(long operations)
    {
        var threads = leader.Process.ThreadsSince(_threadsBefore);
        return
        [
            new("disk reads", (await nodes.MetricAsync(leader, Reads) - readsBefore) / operations),
            new("loops' µs", TimeOf("loop-")),
            new("log's µs", TimeOf("wal-")),
            new("checkpoints' µs", TimeOf("record-writer") + TimeOf("rocksdb")),
            new("compiler's µs", TimeOf(".NET Tiered")),
        ];

        double TimeOf(string prefix) => threads
            .Where(thread => thread.Name.StartsWith(prefix, StringComparison.Ordinal))
            .Sum(thread => thread.Microseconds / operations);
    }
}
