using Flotilla.Contracts.Calls;
using Flotilla.Shards.Requests;

namespace Flotilla.Calls;

/// <summary>
/// Classifies a request and a shard's reply for the retry rules. <see cref="Verdicts"/> holds these rules, which the server shares with the
/// .NET client. They depend on how a write is identified for deduplication (<see cref="Naming"/>), and on what the reply proves about the
/// attempt (<see cref="Said"/>).
/// </summary>
public static class Answers
{
    /// <summary>
    /// How the shard would recognize a retry of this request: for example by a session, an idempotency key, or a version.
    /// </summary>
    /// <remarks>
    /// <see cref="Naming.Own"/> is a sequence number of this process, and <see cref="Naming.Given"/> the client's idempotency key. A
    /// <see cref="Naming.Drawing"/> stores nothing: it only requests a version, or is a write that the leaderless modes refuse.
    /// <see cref="Naming.Housekeeping"/> opens or closes a session.
    /// </remarks>
    public static Naming NamingOf(in ReplicaRequest request) => !request.IsWrite ? Naming.Read : request.Command.WriteIdentity switch
    {
        null => Naming.Plain,
        WriteIdentity.InSession => Naming.Own,
        WriteIdentity.ByKey => Naming.Given,
        WriteIdentity.NameWanted => Naming.Drawing,
        WriteIdentity.ByRegister => request.Command.FitsRegisters ? Naming.Register : Naming.Drawing,
        WriteIdentity.SameWrite => Naming.SameWrite,
        _ => Naming.Housekeeping,
    };

    /// <summary>Classifies an outcome by its result code.</summary>
    public static Said SaidIn(in Outcome outcome) => outcome.Code switch
    {
        ResultCode.Ok or ResultCode.NotFound or ResultCode.VersionMismatch or ResultCode.BadRequest or ResultCode.KeyReused => Said.Result,
        ResultCode.Indeterminate => Said.Nothing,
        ResultCode.NotLeader or ResultCode.NoQuorum or ResultCode.NoSpace or ResultCode.Locked => Said.NotNow,
        ResultCode.NotOwner when outcome.Result.Reason is not Reason.Moved => Said.NeverHadSlot,
        ResultCode.NotOwner or ResultCode.SlotMoving => Said.SlotGone,
        ResultCode.InOtherMode => Said.OtherMode,
        ResultCode.SessionExpired => Said.NameExpired,
        ResultCode.KeyExpired => outcome.Result.Reason is Reason.StretchEnded ? Said.KeySettled : Said.KeyExpired,
        _ => Said.Refused,
    };
}
