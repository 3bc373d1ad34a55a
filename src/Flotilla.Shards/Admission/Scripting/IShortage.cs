using Flotilla.Redis;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Scripting;

namespace Flotilla.Shards.Admission.Scripting;

/// <summary>
/// A lack of free space, on a node or in a quota, that keeps some or all keys from growing. The leader checks the commands of Lua scripts
/// against it (<see cref="ScriptGrowth"/>). It is a snapshot, which does not change during a <em>round</em>: a group of scripts that run
/// together.
/// </summary>
internal interface IShortage
{
    /// <summary>Whether space for a key is so short that even a script which first removes data must not grow in total.</summary>
    bool IsSevereFor(ReadOnlyMemory<byte> key);

    /// <summary>Whether the shortage applies to the key of a record.</summary>
    bool Covers(ReadOnlyMemory<byte> key);

    /// <summary>A key that lacks free space and to which a call may add; null if there is none.</summary>
    /// <param name="call">The call.</param>
    /// <param name="database">The prefix of its database.</param>
    /// <param name="countersExist">Whether to assume that the counter of an increment already exists.</param>
    ReadOnlyMemory<byte>? GrownBy(ScriptCall call, ReadOnlyMemory<byte> database, bool countersExist);

    /// <summary>The refusal for a batch with a script that needs more space for a key.</summary>
    CommandResult Refuse(ReadOnlyMemory<byte> key);
}

/// <summary>A shortage of the whole shard, which has no capacity for more records.</summary>
internal sealed class CapacityShortage(CommandResult refusal, bool isSevere) : IShortage
{
    public bool IsSevereFor(ReadOnlyMemory<byte> key) => isSevere;

    public bool Covers(ReadOnlyMemory<byte> key) => true;

    public ReadOnlyMemory<byte>? GrownBy(ScriptCall call, ReadOnlyMemory<byte> database, bool countersExist) =>
        Growth.IsPossible(call.Command, call.Arguments, _ => countersExist) ? database : default(ReadOnlyMemory<byte>?);

    public CommandResult Refuse(ReadOnlyMemory<byte> key) => refusal;
}
