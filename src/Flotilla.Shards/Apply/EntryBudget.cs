using Flotilla.Shards.Requests;
using Flotilla.Shards.State.Records;

namespace Flotilla.Shards.Apply;

/// <summary>What the <see cref="EntryBudget"/> says about the next command of an entry.</summary>
internal enum BudgetVerdict
{
    /// <summary>The command runs.</summary>
    Runs,

    /// <summary>Records were requested from the disk. Ask again when they have come.</summary>
    WaitsForDisk,

    /// <summary>The command does not run in this entry.</summary>
    Postponed,
}

/// <summary>
/// Limits the memory that applying one log entry may take (<see cref="EntryLimits"/>). Once the entry has spent its budget, its remaining
/// batches are <em>postponed</em>: they do not run, and the leader proposes them again in a later entry.
/// <para>The leader alone can't enforce the limit. It can only estimate what a batch will need, since earlier writes change the batch's
/// records. And no checkpoint can free memory in the middle of an entry.</para>
/// </summary>
/// <remarks>
/// <list type="number">
/// <item>A verdict depends only on the log, never on a replica's memory or cache.</item>
/// <item>Once the budget is spent, no further Redis batch or step of a transaction begins. One that has begun is never truncated, so an
/// entry exceeds its budget by one batch at most.</item>
/// <item>A batch does not begin if its records are too large to be in memory together.</item>
/// <item>A postponed command has changed nothing, not even its session. So the leader admits it again under the same name, and then sees
/// the true sizes. A duplicate finds its stored result in that later entry.</item>
/// <item>The first batch of an entry always has budget, and the end of a transaction is never postponed. So the shard makes
/// progress.</item>
/// </list>
/// </remarks>
internal sealed class EntryBudget(ChecksummedStore store)
{
    /// <summary>What a change costs beside its key and value. Part of the format.</summary>
    private const int BytesPerChange = 64;

    private NamedRecords? _named;
    private bool _isAdmitted;
    private long _spentBytes;

    /// <summary>The limits of the entry being applied.</summary>
    public EntryLimits Limits { get; private set; } = EntryLimits.Unnamed;

    public bool IsSpent => _spentBytes > Limits.BudgetBytes;

    /// <summary>The keys of the present command; null if its verdict did not need them.</summary>
    public IEnumerable<ReadOnlyMemory<byte>>? Keys => _named?.Keys;

    public void BeginEntry(EntryLimits limits)
    {
        Limits = limits;
        _spentBytes = 0;
    }

    /// <summary>Decides on the next command. An admitted command stays so until <see cref="EndCommand"/>, whatever it spends.</summary>
    public BudgetVerdict Admit(in ParsedCommand command)
    {
        if (_isAdmitted || !command.IsBatch)
        {
            return BudgetVerdict.Runs;
        }

        // An atomic batch needs no budget, because it writes only the bytes that it carries in the entry.
        if (IsSpent && command.Kind != CommandKind.Atomic)
        {
            return BudgetVerdict.Postponed;
        }

        var verdict = Measure(in command);
        _isAdmitted = verdict == BudgetVerdict.Runs;
        return verdict;
    }

    public void EndCommand()
    {
        _named = null;
        _isAdmitted = false;
    }

    public void SpendOnChange(int keyBytes, int valueBytes) => _spentBytes += BytesPerChange + keyBytes + valueBytes;

    public void SpendOnReply(int bytes) => _spentBytes += bytes;

    private BudgetVerdict Measure(in ParsedCommand command)
    {
        // If all records of the shard fit into the limit together, those of one command do too, and need not be measured.
        if (store.Bytes <= Limits.NamedBytes)
        {
            return BudgetVerdict.Runs;
        }

        _named ??= new NamedRecords(command.KeysToBegin());
        if (!_named.TryMeasure(store, Limits.NamedBytes))
        {
            return BudgetVerdict.WaitsForDisk;
        }

        return _named.Bytes > Limits.NamedBytes ? BudgetVerdict.Postponed : BudgetVerdict.Runs;
    }
}
