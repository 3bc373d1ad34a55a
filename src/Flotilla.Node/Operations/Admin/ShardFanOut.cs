using Flotilla.Node.Cluster;
using Flotilla.Raft;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Operations.Admin;

/// <summary>Carries out an operation in several shards, a few at a time, and combines their results into one answer. Thread-safe.</summary>
/// <param name="cluster">The cluster as this process knows it.</param>
/// <param name="client">Sends the requests.</param>
/// <param name="comparisons">Brings the routing table up to date.</param>
internal sealed class ShardFanOut(ClusterState cluster, AdminClient client, Comparisons comparisons)
{
    /// <summary>How many shards are changed at the same time. The number is low, because each new replica copies a shard.</summary>
    private const int Concurrency = 4;

    private static readonly PollInterval CatchUpInterval = PollInterval.Every(50);

    /// <summary>Follows the same request in each of the chosen shards (<see cref="AdminClient.FollowAsync"/>).</summary>
    public Task<ChangeAnswer> FollowAsync(ShardChoice choice, TimeSpan timeout, AdminRequest request) =>
        RunAsync(choice, timeout, (route, deadline) => client.FollowAsync(route, request, deadline));

    /// <summary>Runs a function for each of the chosen shards. The function gets the shard, and the deadline that all share.</summary>
    public async Task<ChangeAnswer> RunAsync(ShardChoice choice, TimeSpan timeout, Func<ShardRoute, Instant, Task<AdminReply>> change)
    {
        var routes = RoutesOf(choice);
        if (routes.Length == 0)
        {
            return choice.Only is { } missing
                ? new ChangeAnswer(ChangeCode.Unknown, [], $"There is no shard {missing}.")
                : new ChangeAnswer(ChangeCode.NotReady, [], "This process has not learned yet which shards there are.");
        }

        var deadline = NodeClock.After(timeout);
        ShardProgress[] progress = [];

        // Change the known shards. For a change of all shards, repeat with any shards that this process learns of afterwards.
        while (routes.Length > 0)
        {
            progress = [.. progress, .. await ChangeAllAsync(routes, route => change(route, deadline))];
            var areAllFinished = progress.All(static shard => shard.Code is ChangeCode.Done or ChangeCode.OtherShard);
            if (choice.Only is not null || !areAllFinished)
            {
                break;
            }

            // "Done" must not leave out a shard that was added while this process was partitioned.
            if (!await Polling.UntilAsync(comparisons.CatchUpAsync, static isCaughtUp => isCaughtUp, deadline, CatchUpInterval))
            {
                return new ChangeAnswer(ChangeCode.UnderWay, progress, "Too few nodes have said whether there are more shards.");
            }

            routes = [.. RoutesOf(choice).ExceptBy(progress.Select(static shard => shard.Shard), static route => route.Shard)];
        }

        if (choice.Only is null && progress.Any(static shard => shard.Code != ChangeCode.OtherShard))
        {
            // OtherShard means that the node to add was started for one shard only. The shards that it can't join are left out of the
            // answer, so that they do not count as failures.
            progress = [.. progress.Where(static shard => shard.Code != ChangeCode.OtherShard)];
        }

        return Combine(progress);
    }

    /// <summary>The answer for several shards: the first refusal, or else whether all shards are done.</summary>
    public static ChangeAnswer Combine(IReadOnlyList<ShardProgress> progress)
    {
        if (progress.FirstOrDefault(static shard => shard.Code is not (ChangeCode.Done or ChangeCode.UnderWay)) is { } refused)
        {
            return new ChangeAnswer(refused.Code, progress, $"Shard {refused.Shard}: {refused.Detail ?? refused.Code.ToString()}.");
        }

        var isDone = progress.All(static shard => shard.Code == ChangeCode.Done);
        return new ChangeAnswer(isDone ? ChangeCode.Done : ChangeCode.UnderWay, progress, null);
    }

    private ShardRoute[] RoutesOf(ShardChoice choice)
    {
        var all = cluster.Table.Shards;
        if (choice.Only is { } only)
        {
            return [.. all.Where(route => route.Shard == only)];
        }

        ShardRoute[] hosted = [.. all.Where(static route => route.Local is not null)];
        return choice.HostedOnly && hosted.Length > 0 ? hosted : [.. all];
    }

    private static async Task<ShardProgress[]> ChangeAllAsync(ShardRoute[] routes, Func<ShardRoute, Task<AdminReply>> change)
    {
        var progress = new ShardProgress[routes.Length];
        var lastTaken = -1;
        await Task.WhenAll(Enumerable.Range(0, Concurrency).Select(_ => Machine.Current.Pool.Run(WorkAsync)));
        return progress;

        async Task WorkAsync()
        {
            // Each worker takes the next shard that no other worker has taken.
            for (var i = Interlocked.Increment(ref lastTaken); i < routes.Length; i = Interlocked.Increment(ref lastTaken))
            {
                progress[i] = (await change(routes[i])).ToProgress(routes[i].Shard);
            }
        }
    }
}
