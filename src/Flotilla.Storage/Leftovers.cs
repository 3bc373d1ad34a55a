using Flotilla.Machines.Disk;

namespace Flotilla.Storage;

/// <summary>
/// Deletes unneeded files. If deleting fails, it tries again later. No other code depends on it, because each start deletes these
/// files too. Thread-safe.
/// </summary>
internal sealed class Leftovers(IDisk disk)
{
    private readonly Lock _lock = new();
    private readonly HashSet<string> _names = new(StringComparer.Ordinal);

    /// <summary>Deletes a file. If this fails, <see cref="DeleteAgain"/> tries again.</summary>
    public void Delete(string name)
    {
        if (!TryDelete(name))
        {
            lock (_lock)
            {
                _ = _names.Add(name);
            }
        }
    }

    /// <summary>Deletes the files whose deletion failed before.</summary>
    public void DeleteAgain()
    {
        // The lock ensures that no file is deleted after Keep has returned.
        lock (_lock)
        {
            _ = _names.RemoveWhere(TryDelete);
        }
    }

    /// <summary>Cancels a pending deletion. Call it before a new file gets this name.</summary>
    public void Keep(string name)
    {
        lock (_lock)
        {
            _ = _names.Remove(name);
        }
    }

    /// <summary>Deletes a file. Returns false if that fails, and does not try again later.</summary>
    public bool TryDelete(string name)
    {
        try
        {
            disk.Delete(name);
            return true;
        }
        catch (IOException)
        {
            return false;
        }
    }
}
