namespace Flotilla.Raft.Identity;

/// <summary>What a peer does when a second process connects under the id of a node that is already connected.</summary>
public enum Newcomer
{
    /// <summary>
    /// The new connection needs no further check. It comes from the same process, or one of the processes runs a release that has no
    /// process ids.
    /// </summary>
    LetIn = 0,

    /// <summary>
    /// The host probes the old process. The new process is refused if the old one answers, and replaces it once it is gone.
    /// </summary>
    CheckTheOther = 1,

    /// <summary>The new process has another data directory. It is refused as long as the old process is connected.</summary>
    Refuse = 2,
}

/// <summary>Identifies a process of a node. Tells a restarted process from a second one that runs at the same time.</summary>
/// <param name="Incarnation">Its data directory.</param>
/// <param name="Process">Drawn at random at its start; 0 for releases that draw none.</param>
/// <remarks>
/// <para>If a data directory is copied and started elsewhere while its node runs, the copy votes a second time in each term.
/// Neither the lock file nor the boot number detects this: a copy raises the boot number as a restart does.</para>
/// <para>Invariants:</para>
/// <para>1. <b>Each peer talks to one process per data directory.</b> Votes and acknowledgements travel only on streams, and a
/// peer has one stream with a node. A new process gets the stream only if the old one is gone.</para>
/// <para>2. <b>A live process is not replaced, and a dead one blocks nobody.</b> Messages of a dead process may still lie in a
/// buffer. So only the answer to a question proves that the old process lives, if the question was asked after the new process
/// connected. Silence does not prove that it is dead. The new process waits until the old stream has ended, and until the old address
/// refuses connections, is unreachable, or belongs to another process.</para>
/// <para>3. <b>A refused process stops.</b> If two peers each know a different copy, each copy is refused by one of them, and
/// both stop. The node has then lost its vote, but the cluster loses no acknowledged write.</para>
/// <para>Not covered: the moment before a copy connects to the peer that refuses it, and a first process that is partitioned from
/// that peer.</para>
/// </remarks>
public readonly record struct ProcessName(Incarnation Incarnation, ulong Process)
{
    /// <summary>Whether <paramref name="newcomer"/> may take over the stream that this process has.</summary>
    public Newcomer Judge(ProcessName newcomer)
    {
        if (newcomer.Incarnation != Incarnation)
        {
            return Newcomer.Refuse;
        }

        var eitherHasNoId = newcomer.Process == 0 || Process == 0;
        return newcomer.Process == Process || eitherHasNoId ? Newcomer.LetIn : Newcomer.CheckTheOther;
    }
}
