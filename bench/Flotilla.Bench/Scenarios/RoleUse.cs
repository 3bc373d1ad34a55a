using Flotilla.Bench.Results;
using Flotilla.Bench.Servers;

namespace Flotilla.Bench.Scenarios;

/// <summary>
/// What the leader and an average follower use for one operation: CPU time outside the kernel, and allocated bytes. On a busy machine these
/// figures vary much less than rates do.
/// </summary>
internal sealed class RoleUse(Cluster cluster, Server leader, RoleUse.Totals[] before)
{
    private const string Allocated = "flotilla_process_gc_allocated_bytes_total";

    public static async Task<RoleUse> BeginAsync(Cluster cluster) =>
        new(cluster, await cluster.LeaderAsync(), await SampleAsync(cluster));

    public async Task<List<Figure>> EndAsync(long operations)
    {
        var used = (await SampleAsync(cluster)).Zip(before, (now, earlier) => new Totals(
            now.Server, (now.UserMicroseconds - earlier.UserMicroseconds) / operations, (now.Bytes - earlier.Bytes) / operations)).ToList();
        var ofLeader = used.Single(one => one.Server == leader);
        var ofFollowers = used.FindAll(one => one.Server != leader);

        List<Figure> figures = [Compared("user µs", used.Sum(static one => one.UserMicroseconds))];
        if (ofFollowers.Count > 0)
        {
            figures.Add(Compared("leader's user µs", ofLeader.UserMicroseconds));
            figures.Add(Compared("follower's user µs", ofFollowers.Average(static one => one.UserMicroseconds)));
        }

        if (cluster is NodeCluster)
        {
            figures.Add(Compared("leader's bytes", ofLeader.Bytes));
            if (ofFollowers.Count > 0)
            {
                figures.Add(Compared("follower's bytes", ofFollowers.Average(static one => one.Bytes)));
            }
        }

        return figures;
    }

    private static Figure Compared(string name, double value) => new(name, value) { IsCompared = true };

    private static Task<Totals[]> SampleAsync(Cluster cluster) => Task.WhenAll(cluster.Servers.Select(async server =>
    {
        var bytes = cluster is NodeCluster nodes ? await nodes.MetricAsync(server, Allocated) : 0;
        return new Totals(server, server.Process.UserMicroseconds, bytes);
    }));

    /// <summary>The CPU time outside the kernel and the allocated bytes of a server.</summary>
    internal sealed record Totals(Server Server, double UserMicroseconds, double Bytes);
}
