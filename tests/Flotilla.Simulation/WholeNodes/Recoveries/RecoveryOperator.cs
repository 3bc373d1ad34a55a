using System.Globalization;
using Flotilla.Simulation.WholeNodes.Clients;
using Flotilla.Simulation.WholeNodes.Runs;
using Flotilla.Testing.Machines;
using Flotilla.Topology;

namespace Flotilla.Simulation.WholeNodes.Recoveries;

/// <summary>Runs <c>recover --all-shards</c> as the command does, and discards the shards that have no replica left.</summary>
internal sealed class RecoveryOperator(WholeRun run)
{
    private static readonly string[] Fates =
    [
        "continue from the survivor", "return to shard", "have only an incomplete copy", "have no surviving copy", "stay unavailable",
    ];

    /// <summary>The slots for which the dry runs have announced a loss.</summary>
    public SlotSet Announced { get; private set; } = SlotSet.Empty;

    /// <summary>The surviving nodes that a recovery has excluded.</summary>
    public HashSet<WholeNode> ShutOut { get; } = [];

    /// <summary>Repeats the command until every shard says that there is nothing to recover.</summary>
    public async Task RecoverAllAsync()
    {
        for (var isDone = false; !isDone; await Claim.PassAsync(0.5))
        {
            var node = run.Pick(run.Supervisor.Nodes);
            var plans = new List<(int Shard, string? Plan)>();
            isDone = true;
            foreach (var shard in node.Gateway.Status.Shards.Select(static shard => shard.Shard.Value))
            {
                var dryRun = await SendAsync(node, shard, "");
                isDone &= dryRun.Body.Contains("nothing to recover", StringComparison.Ordinal);
                if (dryRun.Status == 202)
                {
                    plans.Add((shard, (string?)dryRun.Json["shards"]![0]!["plan"]));
                    NoteLosses(dryRun);
                }
            }

            foreach (var (shard, plan) in plans)
            {
                await ConfirmAsync(node, shard, plan);
            }
        }
    }

    private async Task ConfirmAsync(WholeNode node, int shard, string? plan)
    {
        var answer = await SendAsync(node, shard, $"&confirm=true{(plan is null ? "" : $"&plan={plan}")}");
        if (answer.Status is 200 or 202)
        {
            run.Count(plan == "discard" ? "discard" : "recover");
            ShutOut.UnionWith(ClusterOperator.ShutOutBy(answer, run.Supervisor.Nodes));
        }

        // Sometimes the next shard is recovered much later.
        await run.PauseAsync(run.Random.Next(4) == 0 ? 12 : 0.1);
    }

    private void NoteLosses(HttpReply dryRun)
    {
        var warnings = dryRun.Json["warnings"]?.AsArray().GetValues<string>() ?? [];
        foreach (var sentence in warnings.Where(static warning => !warning.StartsWith("These nodes are down", StringComparison.Ordinal)))
        {
            if (Array.Find(Fates, fate => sentence.Contains(fate, StringComparison.Ordinal)) is not { } fate)
            {
                Announced = SlotSet.All; // The losses are not known yet.
                continue;
            }

            run.Count($"slots {fate}");
            var ranges = sentence[(sentence.LastIndexOf(':') + 1)..].TrimEnd('.');
            var isShortened = ranges.Contains("more ranges", StringComparison.Ordinal);
            Announced = Announced.Union(isShortened ? SlotSet.All : SlotSet.Of(ranges.Split(',').Select(RangeOf)));
        }

        static SlotRange RangeOf(string text)
        {
            var ends = Array.ConvertAll(text.Split('-'), static end => int.Parse(end, CultureInfo.InvariantCulture));
            return SlotRange.Of(ends[0], ends[^1]);
        }
    }

    private async Task<HttpReply> SendAsync(WholeNode node, int shard, string fields)
    {
        var path = $"/raft/recover?shard={shard}&discard=true&waitSeconds=1{fields}";
        run.World.Say($"OPERATOR asks {node.Host}: {path}");
        var reply = await HttpCall.SendAsync(node.Http, HttpMethod.Post, path);
        run.World.Say($"OPERATOR gets {reply}");
        run.LastChange = $"{path} gets {reply}";
        return reply;
    }
}
