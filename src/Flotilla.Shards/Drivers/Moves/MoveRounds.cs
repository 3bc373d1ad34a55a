using Flotilla.Raft;
using Flotilla.Shards.Hosting.Moves;
using Flotilla.Shards.State;

namespace Flotilla.Shards.Drivers.Moves;

/// <summary>
/// Lets a slot move resume after a change of leader, instead of copying everything again. While the source scans its records, it regularly
/// sends the changes that clients have made meanwhile, in an <em>early round</em> (<see cref="MoveContent"/>). This class begins those
/// rounds. Once the target has stored a round, it returns a <em>bookmark</em> for the source's log: the key up to which the scan has come,
/// and the log entry up to which all changes were sent.
/// </summary>
internal sealed class MoveRounds(MoveOptions options, LogIndex move, MoveContent content, Instant start)
{
    private Instant _beganAt = start;
    private byte[]? _scanKey; // How far the scan had come at the last early round; null before the first.
    private ShardLogEntry.Bookmark? _bookmarkOfRound; // Set until all chunks of the round are sent.
    private (ShardLogEntry.Bookmark Bookmark, uint Chunks)? _awaitingTarget; // Waits until the target has stored so many chunks.

    /// <summary>Begins an early round, if one is due.</summary>
    /// <param name="applied">The last applied log entry. The round sends all changes up to this entry.</param>
    /// <param name="now">The monotonic clock.</param>
    public void BeginEarly(LogIndex applied, Instant now)
    {
        var isDue = now.MsSince(_beganAt) >= options.EarlyRoundMs || content.Records.ChangedBytes >= options.UrgentBacklogBytes;
        if (!isDue || content.IsDone || content.HasEarlyRound || content.SendsResets)
        {
            return;
        }

        _beganAt = now;
        _scanKey = content.Records.Unsent ?? _scanKey;
        content.BeginEarlyRound();
        NoteBegun(applied);
    }

    /// <summary>Prepares the bookmark of a round that has just begun. A scan too short for an early round gets no bookmarks.</summary>
    public void NoteBegun(LogIndex applied) =>
        _bookmarkOfRound = _scanKey is null ? null : new ShardLogEntry.Bookmark(move, applied, _scanKey);

    /// <summary>The bookmark of a round that the target has completely staged; null if there is none.</summary>
    /// <param name="sent">How many chunks were sent.</param>
    /// <param name="staged">How many of them the target has staged.</param>
    public ShardLogEntry.Bookmark? TakeBookmark(uint sent, uint staged)
    {
        if (_awaitingTarget is null && _bookmarkOfRound is not null && !content.SendsRound)
        {
            _awaitingTarget = (_bookmarkOfRound, sent);
            _bookmarkOfRound = null;
        }

        if (_awaitingTarget is not { } round || staged < round.Chunks)
        {
            return null;
        }

        _awaitingTarget = null;
        return round.Bookmark;
    }
}
