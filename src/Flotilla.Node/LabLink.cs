namespace Flotilla.Node;

/// <summary>
/// Reads what the lab of <c>flotilla dev</c> sends to a process that it has started, line by line on standard input: the lab's address, and
/// whether to partition the process from all others. Other processes never get such lines. Thread-safe.
/// </summary>
public sealed class LabLink
{
    /// <summary>The beginning of the line with the lab's address, and with its key if it has one.</summary>
    public const string AddressWord = "lab ";

    /// <summary>The input line that partitions the process from all others.</summary>
    public const string CutWord = "cut";

    /// <summary>The input line that heals the partition.</summary>
    public const string HealWord = "heal";

    private volatile string[] _addressAndKey = [];
    private volatile bool _isPartitioned;

    /// <summary>The lab's address, <c>HOST:PORT</c>; null if there is none.</summary>
    public string? Address => _addressAndKey.FirstOrDefault();

    /// <summary>The secret that users of the lab must present; null if the lab requires none.</summary>
    public string? Key => _addressAndKey.ElementAtOrDefault(1);

    /// <summary>The process must not be connected to any other.</summary>
    public bool IsPartitioned => _isPartitioned;

    /// <summary>Handles one line; ignores unknown ones.</summary>
    public void Take(string line)
    {
        ArgumentNullException.ThrowIfNull(line);
        if (line.StartsWith(AddressWord, StringComparison.Ordinal))
        {
            _addressAndKey = line[AddressWord.Length..].Split(' ');
        }
        else if (line is CutWord or HealWord)
        {
            _isPartitioned = line == CutWord;
        }
    }
}
