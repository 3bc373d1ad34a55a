namespace Flotilla.Shards.Requests;

/// <summary>Why a busy shard did not run a request. The values are on the wire, so they are explicit and append-only.</summary>
public enum BusyCause
{
    /// <summary>The deadline passed while scripts of the request's slot ran or waited.</summary>
    Scripts = 1,

    /// <summary>Too many requests wait already.</summary>
    Queue = 2,

    /// <summary>The deadline passed while large writes were being throttled.</summary>
    LargeWrites = 3,

    /// <summary>The deadline passed while earlier changes waited for a checkpoint.</summary>
    Checkpoint = 4,

    /// <summary>The <c>EntryBudget</c> has postponed the command. The leader proposes it again, so clients never see this.</summary>
    Postponed = 5,

    /// <summary>Data that a script had read changed before the script's commit.</summary>
    OutdatedScript = 6,

    /// <summary>Data that a script had read expired before the commit. The leader reruns the script, so clients never see this.</summary>
    OverdueScript = 7,

    /// <summary>The deadline of a read passed while the replica loaded records from its disk, or worked on earlier requests.</summary>
    SlowRead = 8,
}
