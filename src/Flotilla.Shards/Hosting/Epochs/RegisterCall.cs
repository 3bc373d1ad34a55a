using Flotilla.Raft;
using Flotilla.Registers;
using Flotilla.Shards.Requests;
using Flotilla.Topology;

namespace Flotilla.Shards.Hosting.Epochs;

/// <summary>
/// A client's get, scan or write for the <em>registers</em>, which serve requests in the leaderless modes quorum and async. It also holds a
/// request while it is unknown whether the registers or the log will serve it. It has its own copy of keys and values, so it can be
/// rerouted as long as it certainly had no effect.
/// <para>The <em>name</em> of a write identifies it across attempts, so that a retry takes effect only once.</para>
/// </summary>
internal sealed class RegisterCall
{
    private RegisterCall(RequestId id, Instant deadline, in Command command, ScanRequest? scan, bool stale) =>
        (Id, Deadline, Command, Scan, Stale) = (id, deadline, command, scan, stale);

    public RequestId Id { get; }

    public Instant Deadline { get; }

    /// <summary>The write. For a get only the key is used, for a scan nothing.</summary>
    public Command Command { get; }

    /// <summary>The requested page; null for a write or a get.</summary>
    public ScanRequest? Scan { get; }

    /// <summary>Whether a read may return stale data, should it be served by the log's state instead.</summary>
    public bool Stale { get; }

    /// <summary>The slots that the shard owned when the registers got the request. A page has the records of only these.</summary>
    public SlotSet? SlotsAtBegin { get; set; }

    public bool IsWrite => Command.Kind != default;

    /// <summary>The name of an earlier attempt with an unclear outcome; null for a first attempt.</summary>
    public RegisterName? Retry => (Command.WriteIdentity as WriteIdentity.SameWrite)?.Name;

    /// <summary>The name of a first attempt; null if the replica generates one.</summary>
    public RegisterName? Name => (Command.WriteIdentity as WriteIdentity.ByRegister)?.Name;

    /// <summary>Whether the request only asks for a name, under which the write is sent afterwards.</summary>
    public bool NamesOnly => Command.WriteIdentity is WriteIdentity.NameWanted;

    /// <summary>Whether only the registers may execute the request.</summary>
    public bool IsForRegisters => Command.WriteIdentity is WriteIdentity.ByRegister or WriteIdentity.NameWanted;

    /// <summary>A write. Key and value are copied.</summary>
    public static RegisterCall Write(RequestId id, in Command command, Instant deadline)
    {
        var copy = new byte[command.Key.Length + command.Value.Length];
        command.Key.CopyTo(copy);
        command.Value.CopyTo(copy.AsMemory(command.Key.Length));
        return new RegisterCall(
            id, deadline,
            command with { Key = copy.AsMemory(0, command.Key.Length), Value = copy.AsMemory(command.Key.Length) },
            null, stale: false);
    }

    /// <summary>A get. The key is copied, since messages about it may still be under way after the answer.</summary>
    public static RegisterCall Get(RequestId id, ReadOnlyMemory<byte> key, bool stale, Instant deadline) =>
        new(id, deadline, new Command(default, key.ToArray(), default, default, 0, 0), null, stale);

    /// <summary>A page of a scan. Its keys are copied, since messages about it may still be in flight after the answer.</summary>
    public static RegisterCall Page(RequestId id, in ScanRequest request, bool stale, Instant deadline) =>
        new(id, deadline, default, request with { From = request.From.ToArray(), Prefix = request.Prefix.ToArray() }, stale);
}
