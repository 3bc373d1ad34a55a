using Flotilla.Node;
using Flotilla.Testing.Machines;

namespace Flotilla.Simulation.WholeNodes.Runs;

/// <summary>
/// Starts each node again that has no process, as systemd does. Fails the run if a node logs a defect, or ends for a reason that no fault
/// has given it.
/// </summary>
internal sealed class Supervisor(WholeRun run)
{
    private int _linesRead;

    /// <summary>The nodes that are meant to run.</summary>
    public List<WholeNode> Nodes { get; } = [.. Enumerable.Range(0, run.Cluster.Count).Select(node => run.Cluster[node])];

    /// <summary>Nodes that a fault keeps down.</summary>
    public HashSet<WholeNode> Held { get; } = [];

    /// <summary>Nodes whose disk has failed or was rolled back, so they may end with an error.</summary>
    public HashSet<WholeNode> MayFail { get; } = [];

    public async Task RunAsync()
    {
        for (; ; await Claim.PassAsync(0.1))
        {
            foreach (var node in Nodes.Except(Held).ToList())
            {
                if (!node.HasProcess)
                {
                    _ = run.BeginAsync(StartAsync(node));
                }
                else if (node.Runs && node.Failed.IsCompleted)
                {
                    Excuse(node, await node.Failed);
                    _ = run.BeginAsync(node.KillAsync());
                }
            }

            foreach (var (_, id, text, host) in run.Cluster.Log.Lines[_linesRead..])
            {
                WholeRun.Require(!text.Contains("Please report", StringComparison.Ordinal), $"Defect: {host} logs {id.Id} {text}");
            }

            _linesRead = run.Cluster.Log.Lines.Count;
        }
    }

    private async Task StartAsync(WholeNode node)
    {
        try
        {
            await node.StartAsync();
        }
        catch (OperationCanceledException)
        {
            run.Count("killed while it starts");
        }
        catch (NodeFailedException failure)
        {
            Excuse(node, failure);
        }
    }

    private void Excuse(WholeNode node, Exception reason)
    {
        WholeRun.Require(MayFail.Contains(node), $"Crash: {node.Host} has ended without a fault of its disk: {reason}");
        run.Count(reason is NodeRebuildsException ? "node rebuilds" : "node fails");
    }
}
