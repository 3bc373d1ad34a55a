using Flotilla.Calls;
using Flotilla.Contracts.Calls;
using Flotilla.Shards.Requests;

namespace Flotilla.Simulation.Workload;

/// <summary>
/// Checks the answers to all attempts of one client's write, through all processes. The write has at most one result, and none if
/// it was refused. It is never tried under another name once it has a result (hazards 34 to 36).
/// </summary>
internal sealed class WriteStory(World world, ClientRequest request)
{
    private CommandResult? _result;
    private WriteIdentity? _once;
    private bool _isRefused;

    /// <summary>An attempt was made while an earlier one was in doubt.</summary>
    public bool HasRetried { get; private set; }

    /// <summary>An attempt begins.</summary>
    public void Tried(in ReplicaRequest replicaRequest, bool isRetry)
    {
        var once = replicaRequest.Command.WriteIdentity;
        if (_result is not null && !Equals(NameOf(once), NameOf(_once)))
        {
            throw new SimulationException($"{request} was executed as {_once}, and is tried again as {once} (hazard 36)");
        }

        HasRetried |= isRetry;
        var what = once switch
        {
            null when request.Naming == Naming.Session => "write without capacity for a session",
            WriteIdentity.ByKey when isRetry => "retry under a key",
            WriteIdentity.InSession { Origin.Value: > 0 } => "write in doubt follows its slot",
            WriteIdentity.InSession when isRetry => "retry in a session",
            WriteIdentity.SameWrite when _once is WriteIdentity.ByRegister { Name: not null } => "named register write unclear",
            WriteIdentity.SameWrite => "same register write again",
            WriteIdentity.InSession when HasRetried && _once is WriteIdentity.InSession => "write in doubt begins anew",
            _ => null,
        };
        if (what is not null)
        {
            world.Count(what);
        }

        _once = once;
    }

    /// <summary>An attempt was answered.</summary>
    /// <param name="outcome">The answer.</param>
    /// <param name="isName">The answer is a name for the write, not its result.</param>
    public void Reported(in Outcome outcome, bool isName = false)
    {
        var what = outcome.Code switch
        {
            ResultCode.SlotMoving => "slot moving",
            ResultCode.NotOwner => "not owner",
            ResultCode.SessionExpired => "session expired",
            ResultCode.KeyExpired => "key expired",
            ResultCode.InOtherMode => "in other mode",
            ResultCode.UnsupportedInMode => "unsupported in mode",
            ResultCode.KeyReused => throw new SimulationException($"{request} is taken for another write under its key"),
            _ => null,
        };
        if (what is not null)
        {
            world.Count(what);
        }

        // After a forced switch out of async, an excluded replica continues in its epoch for a while, and its acknowledged writes
        // are lost. Other replicas may then say that the write was never executed, and it is executed again.
        _result = IsGivenUp(_result) ? null : _result;
        if (Answers.SaidIn(in outcome) == Said.Result && !isName && !IsGivenUp(outcome.Result))
        {
            if (_result is { } first && Shown(in first) != Shown(outcome.Result))
            {
                throw new SimulationException($"{request} has two results, {Shown(in first)} and {Shown(outcome.Result)} (hazard 34)");
            }

            _result = outcome.Result;
        }

        Check();
    }

    /// <summary>The client has received the result; null if it is unknown.</summary>
    public void Ended(CommandResult? result, int attempts)
    {
        var isResult = result is { } reported && Answers.SaidIn(Outcome.Of(reported.Code, null)) == Said.Result;
        _isRefused = result is not null && !isResult;
        if (HasRetried && isResult)
        {
            world.Count(attempts > 2 ? "answered after retries" : "answered after a retry");
        }

        Check();
    }

    private void Check()
    {
        if (_isRefused && _result is { } result && !IsGivenUp(result))
        {
            throw new SimulationException($"{request} was refused, and yet executed: {Shown(in result)} (hazard 34)");
        }
    }

    private bool IsGivenUp(CommandResult? result) =>
        result is { Code: ResultCode.Ok } done && world.Merged?.MayHaveGivenUp(done.Version) == true;

    private static string Shown(in CommandResult result) => $"{result.Code} {result.Version} {Keys.Text(result.Value)}";

    private static object? NameOf(WriteIdentity? once) => once switch
    {
        WriteIdentity.InSession s => (s.Session, s.Sequence),

        // An earlier attempt may be under way with another key. It will get the answer that the write is decided.
        WriteIdentity.ByKey => "key",
        WriteIdentity.ByRegister r => r.Name,
        WriteIdentity.SameWrite s => s.Name,
        _ => null,
    };
}
