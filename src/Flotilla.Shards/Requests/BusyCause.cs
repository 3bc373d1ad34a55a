namespace Flotilla.Shards.Requests;

/// <summary>Why a request got no turn. The values are on the wire, so they are explicit and append-only.</summary>
public enum BusyCause
{
    /// <summary>The deadline passed while scripts of the request's slot ran or waited.</summary>
    Scripts = 1,

    /// <summary>Too many requests wait already.</summary>
    Queue = 2,

    /// <summary>The deadline passed while large writes took their turns.</summary>
    LargeWrites = 3,

    /// <summary>The deadline passed while earlier changes waited for a checkpoint.</summary>
    Checkpoint = 4,

    /// <summary>The <c>EntryBudget</c> has postponed the command. The leader proposes it again, so clients never see this.</summary>
    Postponed = 5,

    /// <summary>What a script had read has changed before its commit.</summary>
    OutdatedScript = 6,

    /// <summary>What a script had read has expired before its commit. The leader runs it again, so clients never see this.</summary>
    OverdueScript = 7,
}
