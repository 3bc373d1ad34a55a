using Flotilla.Redis;
using Flotilla.Shards.Apply;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Scripting;

namespace Flotilla.Shards.Admission.Scripting;

/// <summary>
/// Decides whether a Lua script may go on while some keys lack free space, because a disk, the memory or a quota is full. It watches each
/// command of the script. Scripts that free space must still run, or job queues could never drain.
/// </summary>
/// <remarks>
/// <list type="number">
/// <item>A script that adds before it has removed is refused at once.</item>
/// <item>As in Redis, a script that begins by removing may finish, and so may one with the flag <c>allow-oom</c>.</item>
/// <item>Such scripts could fill the disk, on which even deletes fail. So in a severe shortage they must not grow in total.</item>
/// <item>A change in place counts as neither adding nor removing. Job queues use one to number a new job, and locks to count their holders
/// down. In that case the script's total growth decides.</item>
/// </list>
/// </remarks>
internal sealed class ScriptGrowth(Workspace records, IShortage shortage, bool allowsOom)
{
    private readonly long _grownBefore = records.GrownBytes;
    private bool _hasRemoved = allowsOom; // A command that may remove data has run. The flag allow-oom counts as one.
    private bool _beganByRemoving = allowsOom; // The script has removed before it added anything (rule 2).
    private ReadOnlyMemory<byte>? _grownKey; // A key to which the script may have added; one with a severe shortage if there is any.

    /// <summary>The answer for its batch if the script must be stopped; otherwise null.</summary>
    public CommandResult? Refusal { get; private set; }

    /// <summary>Refuses a command that may add data, unless the script has removed some before (rule 1).</summary>
    public void BeforeCall(in ScriptCall call)
    {
        if (_hasRemoved || ChangesInPlace(call.Command))
        {
            return;
        }

        if (shortage.GrownBy(call, records.Prefix, countersExist: false) is { } key)
        {
            Refusal ??= shortage.Refuse(key);
        }
    }

    /// <summary>Notes whether the command may have added or removed data.</summary>
    public void AfterCall(in ScriptCall call)
    {
        var grownKey = shortage.GrownBy(call, records.Prefix, countersExist: records.Found > 0);
        if (grownKey is { } key && (_grownKey is null || shortage.IsSevereFor(key)))
        {
            _grownKey = key.ToArray();
        }

        // Any write to a key without space may have removed data, unless it is a change in place.
        if (call.Command.IsWrite && !ChangesInPlace(call.Command) && NamesKeyWithoutSpace(call))
        {
            _hasRemoved = true;
        }

        if (_hasRemoved && _grownKey is null)
        {
            _beganByRemoving = true;
        }
    }

    /// <summary>Refuses a script that has grown in total, unless it began by removing and the shortage is not severe.</summary>
    public void End()
    {
        if (_grownKey is not { } key || records.GrownBytes <= _grownBefore)
        {
            return;
        }

        if (!_beganByRemoving || shortage.IsSevereFor(key))
        {
            Refusal ??= shortage.Refuse(key);
        }
    }

    private static bool ChangesInPlace(DataCommand command) =>
        command.Name is "incr" or "decr" or "incrby" or "decrby" or "hincrby" or "lset";

    // The permissions that a command needs tell which of its keys it writes.
    private bool NamesKeyWithoutSpace(ScriptCall call) => call.Command.NeededPermissions(call.Arguments)
        .Any(permission => permission.IsWrite && shortage.Covers(RedisDatabase.KeyOf(records.Prefix, permission.Prefix)));
}
