namespace Flotilla.Raft.Membership;

/// <summary>
/// The configurations in one replica's log. The newest one is in force as soon as it is appended, committed or not (Raft paper,
/// section 6). When a leader replaces entries, an older configuration returns. The history is derived from the log and the
/// snapshot only, so it cannot diverge from them (hazard 20).
/// </summary>
internal sealed class ConfigurationHistory
{
    // Ordered by index, and never empty. The first item is the configuration at the start of the log.
    private readonly List<(LogIndex Index, Configuration Configuration)> _history;

    public ConfigurationHistory(LogIndex index, Configuration first) => _history = [(index, first)];

    /// <summary>The configuration in force.</summary>
    public Configuration Current => _history[^1].Configuration;

    /// <summary>
    /// The index of the entry that made the current configuration. If no entry in the log did, the snapshot's index or 0.
    /// </summary>
    public LogIndex CurrentIndex => _history[^1].Index;

    /// <summary>The configuration after the entry at <paramref name="index"/>, which must not be below the log's base.</summary>
    public Configuration At(LogIndex index) => EntryAt(index).Configuration;

    /// <summary>As <see cref="At"/>, with the entry that made the configuration.</summary>
    public (LogIndex Index, Configuration Configuration) EntryAt(LogIndex index)
    {
        for (var i = _history.Count - 1; i > 0; i--)
        {
            if (_history[i].Index <= index)
            {
                return _history[i];
            }
        }

        return _history[0];
    }

    public void Appended(LogIndex index, Configuration configuration) => _history.Add((index, configuration));

    public void TruncatedFrom(LogIndex index)
    {
        while (_history.Count > 1 && _history[^1].Index >= index)
        {
            _history.RemoveAt(_history.Count - 1);
        }
    }

    public void CompactedThrough(LogIndex index)
    {
        while (_history.Count > 1 && _history[1].Index <= index)
        {
            _history.RemoveAt(0);
        }
    }

    public void ResetTo(LogIndex index, Configuration configuration)
    {
        _history.Clear();
        _history.Add((index, configuration));
    }
}
