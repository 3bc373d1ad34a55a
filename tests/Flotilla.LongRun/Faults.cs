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
        var large = new Queue<(double At, Func<Node, Task> Strike)>([(0.2, DieAsync), (0.5, JoinAsync), (0.75, FillDiskAsync)]);
        while (large.Count > 0 || journal.Elapsed < plan.Duration)
        {
            // The quiet times show whether elections happen without a fault.
            await Task.Delay(plan.Duration / 60 * (0.5 + _random.NextDouble()));
            var nodes = await fleet.ByLeadershipsAsync();
            var victim = _random.Next(2) == 0 ? nodes[^1] : nodes[_random.Next(nodes.Length)];
            if (large.TryPeek(out var next) && journal.Elapsed >= plan.Duration * next.At)
            {
                await large.Dequeue().Strike(victim == spared ? nodes.Last(node => node != spared) : victim);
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

    private Task DieAsync(Node node) => StrikeAsync(HappeningKind.LargeFault, $"{node.Id} dies", async () =>
    {
        node.IsMember = false;
        await node.KillAsync();
        await node.Disk.DestroyAsync();
    });

    private Task JoinAsync(Node _) => StrikeAsync(HappeningKind.LargeFault, $"{fleet.Nodes[^1].Id} joins", fleet.JoinAsync);

    private Task FillDiskAsync(Node node) => StrikeAsync(HappeningKind.LargeFault, $"disk of {node.Id} is full", async () =>
    {
        await node.Disk.FillAsync();
        await Claim.WithinAsync(TimeSpan.FromMinutes(1), async () =>
            (await fleet.StatusOfAsync(node))?.Problems?.Any(static one => one.Text.Contains("disk", StringComparison.Ordinal)) == true
                ? null
                : $"{node.Id} does not warn of its disk");
        await Task.Delay(plan.Duration / 30);
        node.Disk.Free();
    });

    private Task StrikeAsync(HappeningKind kind, string text, Func<Task> fault) => journal.DuringAsync(kind, text, async () =>
    {
        await fault();
        await fleet.HealedAsync();
    });
}
