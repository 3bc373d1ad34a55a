using Flotilla.Raft;

namespace Flotilla.Simulation.WholeNodes.Runs;

/// <summary>Leaves nodes behind, so that they need streams. Any fault may then strike either side of a stream or a move.</summary>
internal sealed class TransferFaults(WholeRun run)
{
    private readonly HostFaults _faults = new(run);

    public Task RunAsync()
    {
        run.World.Network.Tamper = new ChunkDamage(run).Tamper;
        return Task.WhenAll(LeaveBehindAsync(), StrikeAsync("stream", InStreams), StrikeAsync("move", InMoves));
    }

    private async Task LeaveBehindAsync()
    {
        for (; !run.FaultsAreOver; await run.PauseAsync(2))
        {
            await _faults.StrikeAsync(run.Pick(run.Supervisor.Nodes), run.Pick(["kill", "isolation"]));
        }
    }

    private async Task StrikeAsync(string transfer, Func<WholeNode, IEnumerable<WholeNode>> involved)
    {
        for (; !run.FaultsAreOver; await run.PauseAsync(4 * run.Settings.Latency.TotalSeconds))
        {
            var nodes = run.Supervisor.Nodes.Where(static node => node.Runs).SelectMany(involved).ToList();
            if (nodes.Count > 0 && run.Random.Next(8) == 0)
            {
                run.Count($"strike at a {transfer}");
                await _faults.StrikeAsync(run.Pick(nodes), fault: null);
                await run.PauseAsync(2);
            }
        }
    }

    private IEnumerable<WholeNode> InStreams(WholeNode leader) => leader.Replicas
        .SelectMany(static replica => replica.Raft.SentSnapshots)
        .SelectMany(sent => run.Supervisor.Nodes.Where(node => node == leader || node.Options.NodeId == sent.To));

    private static IEnumerable<WholeNode> InMoves(WholeNode node) =>
        node.Replicas.Any(static replica => replica is { Raft.Role: Role.Leader, Ownership.IsSettled: false }) ? [node] : [];
}
