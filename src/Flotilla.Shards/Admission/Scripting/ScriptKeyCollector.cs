using Flotilla.Data;
using Flotilla.Redis;
using Flotilla.Shards.Requests.Scripting;

namespace Flotilla.Shards.Admission.Scripting;

/// <summary>Collects the <see cref="ScriptKeys"/> of a running script, whose client may cache the result.</summary>
/// <param name="declared">The script's <c>KEYS</c>.</param>
internal sealed class ScriptKeyCollector(IEnumerable<ReadOnlyMemory<byte>> declared)
{
    /// <summary>The keys go into the log with the reply, so they must stay small.</summary>
    private const int MaxBytes = 16 << 10;

    private const int BytesOfLength = 2;

    private readonly HashSet<ReadOnlyMemory<byte>> _declared = new(declared, SameBytes.Instance);
    private readonly HashSet<ReadOnlyMemory<byte>> _undeclaredReads = new(SameBytes.Instance);
    private readonly HashSet<ReadOnlyMemory<byte>> _writes = new(SameBytes.Instance);
    private bool _hasUsedUnnamedKeys;
    private int _bytes;

    /// <summary>The keys so far. Null if there are too many, or if a command has used keys without naming them.</summary>
    public ScriptKeys? Keys => IsComplete ? new ScriptKeys(_undeclaredReads, _writes) : null;

    private bool IsComplete => !_hasUsedUnnamedKeys && _bytes <= MaxBytes;

    /// <summary>Records the keys of a command that the script has called.</summary>
    public void Note(DataCommand command, ReadOnlyMemory<byte>[] arguments)
    {
        _hasUsedUnnamedKeys |= command.IsOfDatabase || command.FindPrefixes?.Invoke(arguments).Any() == true;
        foreach (var (key, isWrite) in command.NeededPermissions(arguments))
        {
            if (!IsComplete)
            {
                return;
            }

            if (isWrite)
            {
                Add(_writes, key);
            }
            else if (!_declared.Contains(key))
            {
                Add(_undeclaredReads, key);
            }
        }
    }

    private void Add(HashSet<ReadOnlyMemory<byte>> keys, ReadOnlyMemory<byte> key)
    {
        if (keys.Add(key.ToArray()))
        {
            _bytes += BytesOfLength + key.Length;
        }
    }
}
