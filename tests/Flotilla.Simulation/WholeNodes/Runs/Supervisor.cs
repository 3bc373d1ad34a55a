using Flotilla.Node;
using Flotilla.Testing.Machines;

namespace Flotilla.Simulation.WholeNodes.Runs;

/// <summary>
/// Starts each node again that has no process, as systemd does. Fails the run if a node logs a defect, or ends for a reason that no fault
/// has given it.
/// </summary>
internal sealed class Supervisor(WholeRun run)
{
    private readonly ClusterLog _log = run.Cluster.Log;
    private int _linesRead;

    /// <summary>The nodes that should be running.</summary>
    public List<WholeNode> Nodes { get; } = [.. Enumerable.Range(0, run.Cluster.Count).Select(node => run.Cluster[node])];

    /// <summary>Nodes that a fault keeps down.</summary>
    public HashSet<WholeNode> Held { get; } = [];

    /// <summary>Processes whose disk has had an error. They may end because of it, and for no other reason.</summary>
    public HashSet<SimulatedProcess> MetDiskError { get; } = [];

    /// <summary>Nodes whose disk was put back to an older state. They may end to begin anew.</summary>
    public HashSet<WholeNode> PutBack { get; } = [];

    /// <summary>The first defect that a process has shown.</summary>
    public string? Defect { get; set; }

    public async Task RunAsync()
    {
        // A node that starts while the world ends would never be freed.
        var worldEnds = false;
        run.World.AtEnd(() =>
        {
            worldEnds = true;
            return Task.CompletedTask;
        });
        for (; !worldEnds; await Claim.PassAsync(0.1))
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

            Defect ??= _log.Lines[_linesRead..].Where(static line => line.Text.Contains("report it", StringComparison.Ordinal))
                .Select(static line => $"{line.Host} logs {line.Id.Id} {line.Text}").FirstOrDefault();
            WholeRun.Require(Defect is null, $"Defect: {Defect}");
            _linesRead = _log.Lines.Count;
        }
    }

    /// <summary>Kills nodes for good.</summary>
    public Task DestroyAsync(List<WholeNode> nodes)
    {
        Nodes.RemoveAll(nodes.Contains);
        return Task.WhenAll(nodes.Select(static node => node.KillAsync(losesPower: true)));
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
        catch (Exception failure) when (failure is NodeFailedException or NodeRebuildsException)
        {
            Excuse(node, failure);
        }
    }

    private void Excuse(WholeNode node, Exception reason)
    {
        var isOfDisk = MetDiskError.Contains(node.Process) && reason.GetBaseException() is IOException;
        var beginsAnew = reason is NodeRebuildsException && PutBack.Contains(node);
        WholeRun.Require(isOfDisk || beginsAnew, $"Crash: {node.Host} has ended: {reason}");
        run.Count("node fails");
    }
}
