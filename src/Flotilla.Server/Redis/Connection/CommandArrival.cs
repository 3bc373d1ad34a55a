using Flotilla.Server.Redis.Clients;
using Flotilla.Wire.Resp;

namespace Flotilla.Server.Redis.Connection;

/// <summary>
/// Tracks the commands that have arrived together on a connection, so that no error makes a client library repeat a write that was
/// executed. An arrival lasts from the receipt of new bytes until all complete commands in them are answered. Not thread-safe.
/// </summary>
/// <remarks>
/// <list type="number">
/// <item>A library may resend a pipeline if its first reply has certain codes (<see cref="RedisErrors.RepeatsPipeline"/>). Such a library
/// sends a pipeline only after it has all earlier replies, so that reply is the first one after new bytes arrive. If a write may follow
/// the failed command, the code is changed to <c>UNAVAILABLE</c>, which no library knows.</item>
/// <item>The node leaves the loading state only between two pipelines, as far as it can tell them apart. Otherwise a library
/// would see <c>LOADING</c> as the first reply, and resend a pipeline whose later commands were executed.</item>
/// <item>Libraries also resend a pipeline if its connection closes. So a command that is too long, or gets no memory, is dropped, and the
/// connection stays open.</item>
/// </list>
/// </remarks>
/// <param name="reader">Holds the received bytes that have not been read as commands yet.</param>
internal sealed class CommandArrival(RespReader reader)
{
    /// <summary>
    /// Up to this many bytes that were sent together also arrive together. Part of a longer pipeline may still be in transit, even if
    /// exactly one command has arrived: a packet or the library's buffer can end where a command ends.
    /// </summary>
    public const int PacketBytes = 1024;

    private int _replyCount;
    private bool _writeMayFollow; // A write may follow the first command.
    private bool _endedWithinCommand; // The previous arrival ended in the middle of a command.

    /// <summary>The number of commands that have been read from this arrival.</summary>
    public int CommandCount { get; private set; }

    /// <summary>True if the node had not loaded its data when the current commands began to arrive.</summary>
    public bool IsLoading { get; private set; }

    /// <summary>True if the next reply is the first one of a pipeline that may contain a later write.</summary>
    public bool ResendCouldRepeatWrite => _replyCount == 0 && (_writeMayFollow || reader.Waiting > 0);

    /// <summary>Starts a new arrival, after bytes have been received.</summary>
    public void Begin(bool isNodeLoading)
    {
        CommandCount = 0;
        _replyCount = 0;
        _writeMayFollow = reader.Waiting > PacketBytes;
        IsLoading = isNodeLoading || (IsLoading && _endedWithinCommand);
    }

    /// <summary>Counts a command that has been read. <c>entry</c> is null for an unknown command.</summary>
    public void NoteCommand(CommandEntry? entry)
    {
        var followsFirstCommand = CommandCount > 0;
        var mayWrite = entry?.Class != CommandClass.Read;
        _writeMayFollow |= followsFirstCommand && mayWrite;
        CommandCount++;
    }

    /// <summary>Records that more bytes were received for this arrival. They may contain writes.</summary>
    public void NoteMoreBytes() => _writeMayFollow = true;

    /// <summary>Counts a reply that has been written.</summary>
    public void NoteReply() => _replyCount++;

    /// <summary>Ends the arrival, after all its complete commands have been answered.</summary>
    public void End() => _endedWithinCommand = reader.Waiting > 0;
}
