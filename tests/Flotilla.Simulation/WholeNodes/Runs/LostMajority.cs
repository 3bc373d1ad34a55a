namespace Flotilla.Simulation.WholeNodes.Runs;

/// <summary>A disaster that leaves one node. It misses some of the writes after <see cref="PrepareAsync"/>.</summary>
internal sealed class LostMajority
{
    private readonly WholeRun _run;
    private readonly WholeNode _survivor;
    private readonly List<WholeNode> _lost;
    private readonly ClusterOperator _operator;

    public LostMajority(WholeRun run)
    {
        _run = run;
        _survivor = run.Pick(run.Supervisor.Nodes);
        _lost = run.Supervisor.Nodes.FindAll(node => node != _survivor);
        _operator = new ClusterOperator(run);
    }

    /// <summary>Gives the survivor an up-to-date replica of every shard. No client may write meanwhile.</summary>
    public async Task PrepareAsync()
    {
        await Healing.AwaitAsync(_run, _run.BeginAsync(_operator.JoinAllShardsAsync(_survivor)));
        await Healing.CheckReplicasAsync(_run);
    }

    /// <summary>Partitions the survivor from the other nodes, and destroys these a little later.</summary>
    public async Task StrikeAsync()
    {
        await _run.PauseAsync(0.5);
        _lost.ForEach(node => _run.World.Network.Partition(node.Host, _survivor.Host));
        await _run.PauseAsync(0.5);
        _run.World.Say($"DISASTER: only {_survivor.Host} is left");
        await _run.Supervisor.DestroyAsync(_lost);
    }

    /// <summary>Recovers the cluster as the manual says, and waits until it is healthy.</summary>
    public Task RecoverAsync() => Healing.AwaitAsync(_run, _run.BeginAsync(_operator.RecoverAsync(_lost)));
}
