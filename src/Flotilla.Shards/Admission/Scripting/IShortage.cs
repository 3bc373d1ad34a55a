using Flotilla.Redis;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Scripting;

namespace Flotilla.Shards.Admission.Scripting;

/// <summary>Some keys or all have no room to grow. It does not change while a round of scripts runs.</summary>
internal interface IShortage
{
    /// <summary>Whether a key that it covers has no room even for scripts that begin by removing.</summary>
    bool IsSevereFor(ReadOnlyMemory<byte> key);

    /// <summary>Whether the key of a record has no room.</summary>
    bool Covers(ReadOnlyMemory<byte> key);

    /// <summary>A key without room to which a call may add; null if there is none.</summary>
    /// <param name="call">The call.</param>
    /// <param name="database">The prefix of its database.</param>
    /// <param name="countersExist">An increment finds its counter.</param>
    ReadOnlyMemory<byte>? GrownBy(ScriptCall call, ReadOnlyMemory<byte> database, bool countersExist);

    /// <summary>The answer for a batch with a script that needs room for a key.</summary>
    CommandResult Refuse(ReadOnlyMemory<byte> key);
}

/// <summary>A shard has no room for more records.</summary>
internal sealed class CapacityShortage(CommandResult refusal, bool isSevere) : IShortage
{
    public bool IsSevereFor(ReadOnlyMemory<byte> key) => isSevere;

    public bool Covers(ReadOnlyMemory<byte> key) => true;

    public ReadOnlyMemory<byte>? GrownBy(ScriptCall call, ReadOnlyMemory<byte> database, bool countersExist) =>
        Growth.IsPossible(call.Command, call.Arguments, _ => countersExist) ? database : default(ReadOnlyMemory<byte>?);

    public CommandResult Refuse(ReadOnlyMemory<byte> key) => refusal;
}
