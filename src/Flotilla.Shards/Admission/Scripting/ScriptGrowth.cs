using Flotilla.Redis;
using Flotilla.Shards.Apply;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Scripting;

namespace Flotilla.Shards.Admission.Scripting;

/// <summary>A shard has no room for more records.</summary>
/// <param name="Refusal">The answer for a batch with a script that needs room.</param>
/// <param name="IsSevere">What is left must stay for deletes.</param>
internal sealed record RoomShortage(CommandResult Refusal, bool IsSevere);

/// <summary>Judges one script by its effect while its shard lacks room.</summary>
/// <remarks>
/// <list type="number">
/// <item>A script that adds before it has removed is refused at once.</item>
/// <item>As in Redis, a script that begins by removing may finish, and so may one with the flag <c>allow-oom</c>.</item>
/// <item>Such scripts could fill the disk, on which even deletes fail. So in a severe shortage they must not grow in total.</item>
/// <item>A change in place decides nothing: a queue numbers a new job so, and a lock counts its holders down. Then the total counts.</item>
/// </list>
/// </remarks>
internal sealed class ScriptGrowth(Workspace records, RoomShortage shortage, bool allowsOom)
{
    private readonly long _grownBefore = records.GrownBytes;
    private bool _hasRemoved = allowsOom;
    private bool _mayFinish = allowsOom;
    private bool _mayHaveAdded;

    /// <summary>The script must be stopped.</summary>
    public bool IsRefused { get; private set; }

    public void BeforeCall(in ScriptCall call) =>
        IsRefused = !_hasRemoved && !ChangesInPlace(call.Command) && Growth.IsPossible(call.Command, call.Arguments, static _ => false);

    public void AfterCall(in ScriptCall call)
    {
        _mayHaveAdded |= Growth.IsPossible(call.Command, call.Arguments, exists: _ => records.Found > 0);
        _hasRemoved |= call.Command.IsWrite && !ChangesInPlace(call.Command);
        _mayFinish |= _hasRemoved && !_mayHaveAdded;
    }

    public void End() => IsRefused = _mayHaveAdded && records.GrownBytes > _grownBefore && (!_mayFinish || shortage.IsSevere);

    private static bool ChangesInPlace(DataCommand command) =>
        command.Name is "incr" or "decr" or "incrby" or "decrby" or "hincrby" or "lset";
}
