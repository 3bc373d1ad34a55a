using Flotilla.LongRun.Cluster;
using Flotilla.LongRun.Report;

namespace Flotilla.LongRun;

/// <summary>One fault after the other, each until the cluster has healed. Backups go on beside them.</summary>
/// <param name="fleet">The victims.</param>
/// <param name="plan">The seed and the duration.</param>
/// <param name="journal">Gets each fault with its beginning and end.</param>
/// <param name="spared">A node that is only frozen, so that the memory of one process can be followed through the whole run.</param>
internal sealed class Faults(Fleet fleet, Plan plan, Journal journal, Node spared)
{
    private readonly Random _random = new(plan.Seed);

    public Node Spared => spared;

    public async Task RunAsync()
    {
        var large = new Queue<(double At, Func<Node[], Task> Strike)>(
            [(0.1, JumpClockAsync), (0.2, DieAsync), (0.38, JoinAsync), (0.55, WipeZoneAsync), (0.8, FillDiskAsync)]);
        while (large.Count > 0 || journal.Elapsed < plan.Duration)
        {
            // The quiet times show whether elections happen without a fault.
            await Task.Delay(plan.Duration / 60 * (0.5 + _random.NextDouble()));
            var nodes = await fleet.ByLeadershipsAsync();
            var victim = _random.Next(2) == 0 ? nodes[^1] : nodes[_random.Next(nodes.Length)];
            if (large.TryPeek(out var next) && journal.Elapsed >= plan.Duration * next.At)
            {
                // A large fault takes the first of these nodes that it can use.
                await large.Dequeue().Strike([.. nodes.Append(victim).Reverse().Where(node => node != spared)]);
            }
            else
            {
                await (victim == spared || _random.Next(3) == 0 ? FreezeAsync(victim) : KillAsync(victim));
            }
        }
    }

    private TimeSpan NextOutage() => TimeSpan.FromSeconds(_random.Next(1, 10));

    private Task KillAsync(Node node) => StrikeAsync(HappeningKind.Kill, $"{node.Id} is killed", async () =>
    {
        await node.KillAsync();
        await Task.Delay(NextOutage());
        node.Start();
    });

    private Task FreezeAsync(Node node) => StrikeAsync(HappeningKind.Freeze, $"{node.Id} is frozen", async () =>
    {
        await node.FreezeAsync();
        await Task.Delay(NextOutage());
        await node.ThawAsync();
    });

    /// <summary>A shard that followed a clock that is ahead would expire the leases of locks and jobs.</summary>
    private async Task JumpClockAsync(Node[] _)
    {
        // Only a leader's clock sets a shard's time.
        var node = (await fleet.ByLeadershipsAsync())[^1];
        await StrikeAsync(HappeningKind.LargeFault, $"clock of {node.Id} jumps", async () =>
        {
            foreach (var (hours, warning) in new[] { (1, "ahead"), (-1, "behind") })
            {
                await node.Clock.SetAsync(TimeSpan.FromHours(hours));
                await WarnsAsync(node, warning);
                await Task.Delay(plan.Duration / 60);
            }

            await node.Clock.SetAsync(TimeSpan.Zero);
        });
    }

    private Task DieAsync(Node[] candidates)
    {
        // The cluster does not replace a node that is alone in its zone.
        var node = candidates.First(candidate => ZoneOf(candidate).Length > 1);
        return StrikeAsync(HappeningKind.LargeFault, $"{node.Id} dies", async () =>
        {
            node.IsMember = false;
            await node.KillAsync();
            await node.Disk.DestroyAsync();
        });
    }

    private Task JoinAsync(Node[] _) => StrikeAsync(HappeningKind.LargeFault, $"{fleet.Nodes[^1].Id} joins", fleet.JoinAsync);

    /// <summary>The nodes of a zone restart with empty disks. They rejoin as the manual says for a node that has lost its disk.</summary>
    private Task WipeZoneAsync(Node[] candidates)
    {
        var zone = candidates.Select(ZoneOf).First(nodes => nodes.Length > 1 && !nodes.Contains(spared));
        return StrikeAsync(HappeningKind.LargeFault, $"zone {zone[0].Zone} is wiped", async () =>
        {
            await Task.WhenAll(zone.Select(static node => node.KillAsync()));
            Array.ForEach(zone, static node => node.Wipe());
            await Task.Delay(NextOutage());
            Array.ForEach(zone, static node => node.Start());
            foreach (var node in zone)
            {
                await fleet.AsAdminAsync("remove-node", node.Id);
                await fleet.AsAdminAsync("add-node", node.Id, node.Rpc);
            }
        });
    }

    private Task FillDiskAsync(Node[] candidates)
    {
        var node = candidates[0];
        return StrikeAsync(HappeningKind.LargeFault, $"disk of {node.Id} is full", async () =>
        {
            await node.Disk.FillAsync();
            await WarnsAsync(node, "disk");
            await Task.Delay(plan.Duration / 30);
            node.Disk.Free();
        });
    }

    private Node[] ZoneOf(Node node) => [.. fleet.Members.Where(member => member.Zone == node.Zone)];

    private Task WarnsAsync(Node node, string word) => Claim.WithinAsync(TimeSpan.FromMinutes(1), async () =>
        (await fleet.StatusOfAsync(node))?.Problems?.Any(problem => problem.Text.Contains(word, StringComparison.Ordinal)) == true
            ? null
            : $"{node.Id} has no warning with the word '{word}'");

    private Task StrikeAsync(HappeningKind kind, string text, Func<Task> fault) => journal.DuringAsync(kind, text, async () =>
    {
        await fault();
        await fleet.HealedAsync();
    });
}
