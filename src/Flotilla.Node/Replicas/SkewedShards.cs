using System.Globalization;
using Flotilla.Contracts.Http;
using Flotilla.Node.Network;
using Flotilla.Node.Replicas.Loops;

namespace Flotilla.Node.Replicas;

/// <summary>
/// Warns about clock skew in the shards that this node leads. Each shard keeps its own time in its log, by which records expire. The skew
/// is the difference between that time and the time that the clocks of the shard's voters agree on.
/// </summary>
internal static class SkewedShards
{
    /// <summary>The warnings for <c>status</c>. Shards with about the same skew share one. Any thread.</summary>
    public static IEnumerable<StatusProblem> ProblemsOf(IEnumerable<HostedReplica> replicas)
    {
        var skewed = new List<(string Skew, int Shard)>();
        foreach (var hosted in replicas)
        {
            var skewMs = hosted.SkewMs;
            if (skewMs != 0)
            {
                var skew = $"{ClockComparison.Span(Math.Abs(skewMs))} {(skewMs > 0 ? "ahead of" : "behind")}";
                skewed.Add((skew, hosted.Genesis.Shard.Value));

                // A skew shrinks by itself, but an idle replica would not measure it again. This empty input makes it do so.
                hosted.Tell(static (_, _) => { });
            }
        }

        foreach (var withSameSkew in skewed.GroupBy(static found => found.Skew, static found => found.Shard, StringComparer.Ordinal))
        {
            var shards = string.Join(", ", withSameSkew.Order().Select(static shard => shard.ToString(CultureInfo.InvariantCulture)));
            var areSeveral = withSameSkew.Skip(1).Any();
            var text = $"The time of {(areSeveral ? "shards" : "shard")} {shards} is {withSameSkew.Key} the clocks of the nodes, "
                + "so absolute expiry times are wrong. The leader corrects it as soon as the shard accepts writes.";
            var problem = new StatusProblem(StatusProblem.Warning, text);
            yield return problem with { Kind = StatusKinds.ShardTimeSkew, Shard = areSeveral ? null : withSameSkew.First() };
        }
    }
}
