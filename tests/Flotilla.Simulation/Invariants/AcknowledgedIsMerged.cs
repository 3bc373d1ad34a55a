using Flotilla.Registers;
using Flotilla.Registers.Epochs;
using Flotilla.Shards;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State;
using Flotilla.Simulation.Workload;
using Flotilla.Topology;
using Version = Flotilla.Data.Version;

namespace Flotilla.Simulation.Invariants;

/// <summary>
/// The state after a register epoch has every write that the epoch acknowledged, or a newer one (hazards 48, 50, 51 and 52). This
/// always holds for quorum. For async it holds unless a replica was not read, because the switch was forced or a disk was lost.
/// It includes writes that are acknowledged after the end of the epoch.
/// </summary>
public sealed class AcknowledgedIsMerged(World world)
{
    private readonly Dictionary<(ShardId Shard, uint ModeEpoch), List<(string Key, Version Version)>> _acknowledged = [];
    private readonly Dictionary<(ShardId Shard, uint ModeEpoch), (RegisterKind Kind, SortedDictionary<string, Version> Versions)>
        _left = [];

    /// <summary>
    /// Whether the version is from a register epoch, not from the log. The mode epoch is odd during a register epoch, because its
    /// Open and its end each add one.
    /// </summary>
    public static bool IsOfEpoch(Version version) => version.ModeEpoch % 2 == 1;

    /// <summary>Whether the write may be lost: it was acknowledged in async, and in this run a replica may not have been read.</summary>
    public bool MayHaveGivenUp(Version version) =>
        world.MayLose
        && IsOfEpoch(version)
        && _left.Any(left => left.Key.ModeEpoch == version.ModeEpoch && left.Value.Kind == RegisterKind.Async);

    /// <summary>Called when a replica answers a put.</summary>
    public void Acknowledged(ShardGenesis shard, in Command command, in CommandResult result)
    {
        if (command.Kind != CommandKind.Put
            || command.WriteIdentity is WriteIdentity.NameWanted
            || result.Code != ResultCode.Ok
            || !IsOfEpoch(result.Version))
        {
            return;
        }

        world.Count("acknowledged by registers");
        var epoch = (shard.Shard, result.Version.ModeEpoch);
        var key = Keys.Text(command.Key);
        if (_left.TryGetValue(epoch, out var left))
        {
            Check(shard.Shard, key, result.Version, left);
        }
        else
        {
            if (!_acknowledged.TryGetValue(epoch, out var all))
            {
                _acknowledged.Add(epoch, all = []);
            }

            all.Add((key, result.Version));
        }
    }

    /// <summary>Called when an entry about epochs was committed and applied.</summary>
    public void Applied(ShardGenesis shard, EpochState before, StateMachine machine)
    {
        if (machine.LastEpochChange != EpochChange.Ended)
        {
            return;
        }

        var epoch = (shard.Shard, before.ModeEpoch);
        var left = (before.Kind, Versions: new SortedDictionary<string, Version>(StringComparer.Ordinal));
        _left[epoch] = left;
        foreach (var key in world.KeysOfWorkload)
        {
            left.Versions[key] = machine.Epochs.VersionOf(Keys.Bytes(key));
        }

        foreach (var (key, version) in _acknowledged.GetValueOrDefault(epoch) ?? [])
        {
            Check(shard.Shard, key, version, left);
        }
    }

    private void Check(ShardId shard, string key, Version version, (RegisterKind Kind, SortedDictionary<string, Version> Versions) left)
    {
        if (!(world.MayLose && left.Kind == RegisterKind.Async)
            && left.Versions.TryGetValue(key, out var there)
            && there.CompareTo(version) < 0)
        {
            throw new SimulationException(
                $"{nameof(AcknowledgedIsMerged)}: {key} was acknowledged as {version}, "
                + $"and the end of the epoch in shard {shard} left {there}");
        }
    }
}
