using Flotilla.Contracts.Calls;
using Flotilla.Shards.Requests;

namespace Flotilla.Calls;

/// <summary>Translates attempts at replicas and their outcomes into the inputs of <see cref="Verdicts"/>.</summary>
public static class Answers
{
    /// <summary>The kind of identity by which a shard recognizes a retry of this attempt.</summary>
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
