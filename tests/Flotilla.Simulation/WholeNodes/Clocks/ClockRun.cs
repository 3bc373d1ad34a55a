using Flotilla.Simulation.WholeNodes.Clients;
using Flotilla.Simulation.WholeNodes.Runs;
using Flotilla.Testing.Machines;
using Flotilla.Topology;

namespace Flotilla.Simulation.WholeNodes.Clocks;

/// <summary>Which wall clocks are wrong for some seconds of a run.</summary>
internal enum ClockJump
{
    /// <summary>The clock of one node is ahead, while one node at a time has other faults.</summary>
    OneAhead,

    /// <summary>The clock of one node is behind, while one node at a time has other faults.</summary>
    OneBehind,

    /// <summary>All clocks are ahead.</summary>
    AllAhead,

    /// <summary>All clocks are behind.</summary>
    AllBehind,

    /// <summary>One clock is ahead and one is behind, so no majority agrees.</summary>
    NoMajority,

    /// <summary>All nodes restart with clocks that are ahead. That counts as downtime, so the correction leaves an offset.</summary>
    Downtime,
}

/// <summary>
/// Wall clocks jump and return, while the operator moves leaders and slots, changes members and switches between the modes raft, sync and
/// chain. The seed prescribes the kind of jump. Records must live exactly as long as their TTLs say.
/// </summary>
internal sealed class ClockRun(WholeRun run, ClockJump jump)
{
    /// <summary>Nodes compare their clocks every two seconds, and an idle loop checks the result within one.</summary>
    private const double CorrectionSeconds = 3.5;

    private static readonly TimeSpan[] Distances = [TimeSpan.FromSeconds(20), TimeSpan.FromMinutes(10), TimeSpan.FromDays(1)];
    private static readonly string[] OtherFaults = ["kill", "power loss", "clean stop", "freeze", "reset"];

    private readonly TimeSpan _distance = run.Pick(Distances);
    private readonly TimeChecks _checks = new(run);

    public static RunSettings SettingsOf(ulong seed, RunSettings drawn) => drawn with
    {
        Nodes = 3,
        UsesQuorum = false,
        ClockJump = (ClockJump)(seed % (ulong)Enum.GetValues<ClockJump>().Length),
    };

    public async Task RunAsync()
    {
        await _checks.LoadAsync();
        var retries = new LateRetries(run);
        List<Task> clients = [_checks.RunAsync(), retries.RunAsync(), new HttpWriter(run, "http").RunAsync()];
        if (jump != ClockJump.Downtime)
        {
            clients.Add(new ExpiryReader(run).RunAsync());
        }

        await run.StrikeAndHealAsync([.. clients.Select(run.BeginAsync)], StrikeAsync, seconds: 8);
        await _checks.CheckAllAsync();
        await retries.CheckAsync();
        await Runs.Healing.CheckReplicasAsync(run);
    }

    private async Task StrikeAsync()
    {
        await run.PauseAsync(2);
        run.Count($"clock jump {jump}");
        run.World.Say($"FAULT clock jump {jump} by {_distance}");
        var leader = run.Cluster.LeaderOf(new ShardId(1));
        var first = leader >= 0 && run.Random.Next(3) > 0 ? run.Cluster[leader] : run.Pick(run.Supervisor.Nodes);
        await (jump switch
        {
            ClockJump.OneAhead => MisleadOneAsync(first, _distance),
            ClockJump.OneBehind => MisleadOneAsync(first, -_distance),
            ClockJump.AllAhead => MisleadAllAsync(_ => _distance),
            ClockJump.AllBehind => MisleadAllAsync(_ => -_distance),
            ClockJump.NoMajority => MisleadTwoAsync(first, run.Pick(run.Supervisor.Nodes.FindAll(node => node != first))),
            _ => StopAllAsync(),
        });

        run.World.Say("FAULT clock jump ends");
        SetClocks(static _ => TimeSpan.Zero);
        await Claim.PassAsync(CorrectionSeconds);
        _checks.ExpectsRightTime = true;
    }

    private async Task MisleadOneAsync(WholeNode wrong, TimeSpan offset)
    {
        wrong.Host.ClockOffset = offset;
        var faults = new HostFaults(run);
        for (var round = 0; round < 2; round++)
        {
            await Claim.PassAsync(1 + run.Random.NextDouble());
            await faults.StrikeAsync(run.Pick(run.Supervisor.Nodes), run.Pick(OtherFaults));
        }
    }

    private Task MisleadTwoAsync(WholeNode ahead, WholeNode behind) =>
        MisleadAllAsync(node => node == ahead ? _distance : node == behind ? -_distance : TimeSpan.Zero);

    // Nodes that the operator adds meanwhile get their offset too.
    private async Task MisleadAllAsync(Func<WholeNode, TimeSpan> offsetOf)
    {
        _checks.ExpectsRightTime = false;
        var end = run.World.Now + TimeSpan.FromSeconds(run.Pick<double>([0.5, 3, 6]));
        for (; run.World.Now < end; await Claim.PassAsync(0.02))
        {
            SetClocks(offsetOf);
        }
    }

    private async Task StopAllAsync()
    {
        _checks.ExpectsRightTime = false;
        var nodes = run.Supervisor.Nodes.ToList();
        run.Supervisor.Held.UnionWith(nodes);
        await Task.WhenAll(nodes.Select(static node => node.KillAsync(losesPower: true)));
        SetClocks(_ => _distance);
        _checks.Skip(_distance);
        run.Supervisor.Held.ExceptWith(nodes);
        await MisleadAllAsync(_ => _distance);

        // A shard that has not served yet would never learn of the downtime.
        await _checks.WriteToAllShardsAsync();
    }

    private void SetClocks(Func<WholeNode, TimeSpan> offsetOf) =>
        run.Supervisor.Nodes.ForEach(node => node.Host.ClockOffset = offsetOf(node));
}
