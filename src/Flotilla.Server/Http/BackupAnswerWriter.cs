using System.Buffers;
using System.Buffers.Binary;
using System.IO.Pipelines;
using Flotilla.Node;
using Flotilla.Shards.Image;
using Flotilla.Shards.State;
using Flotilla.Wire.Backups;

namespace Flotilla.Server.Http;

/// <summary>
/// Writes one response of <see cref="ShardBackupRoute"/>, within the node's rate limit for backups. The shard's state is read on a
/// dedicated thread. <c>image</c> is that state: a read-only view of the shard at one point of its log.
/// </summary>
internal sealed class BackupAnswerWriter(HttpExchange exchange, PipeWriter output, IBackups backups, StateImage image) : IDisposable
{
    /// <summary>Looking up one record takes about as long as scanning this many bytes.</summary>
    private const int LookupBytes = 2 << 10;

    private readonly Executor _diskThread = Machine.Current.StartThread("backup");
    private readonly ArrayBufferWriter<byte> _block = new(ImageWriter.MaxBlockBytes);

    /// <summary>Sends the whole image. With a salt, each record has a fingerprint (a salted hash) instead of its value.</summary>
    public async Task SendImageAsync(BackupShard shard, ulong? salt)
    {
        using var fingerprints = salt is null ? null : new Fingerprints(salt.Value);
        var imageWriter = new ImageWriter(image) { Fingerprint = fingerprints is null ? null : fingerprints.Of };
        var frames = new BackupFrameWriter();
        var blockCount = 0L;
        frames.Write(output, BackupFrameKind.Shard, shard.Encode());
        while (await _diskThread.Run(() => Task.FromResult(imageWriter.TryWrite(_block))))
        {
            if (AbortIfPermissionsAreLost())
            {
                return;
            }

            frames.Write(output, BackupFrameKind.Block, _block.WrittenSpan);
            blockCount++;
            if (!await TryFlushAsync(Math.Max(_block.WrittenCount, imageWriter.ScannedBytes)))
            {
                return;
            }
        }

        frames.Write(output, BackupFrameKind.ShardEnd, new BackupShardEnd(blockCount, image.Records.Count).Encode());
        await output.FlushAsync();
    }

    /// <summary>Answers a <see cref="ValueRequest"/>. A key that the state lacks gets an empty value.</summary>
    public async Task SendValuesAsync(Queue<ReadOnlyMemory<byte>> keys)
    {
        while (keys.Count > 0)
        {
            var workBytes = await _diskThread.Run(() => Task.FromResult(ReadValues(keys)));
            if (AbortIfPermissionsAreLost())
            {
                return;
            }

            output.Write(_block.WrittenSpan);
            if (!await TryFlushAsync(workBytes))
            {
                return;
            }
        }
    }

    /// <inheritdoc/>
    public void Dispose() => _diskThread.Dispose();

    // Fills the block with the values of the next keys, each preceded by its length. Returns the cost for the rate limit, in bytes.
    private int ReadValues(Queue<ReadOnlyMemory<byte>> keys)
    {
        var workBytes = 0;
        while (workBytes < ImageWriter.MaxBlockBytes && keys.TryDequeue(out var key))
        {
            var value = image.Records.TryGet(key.Span, out var record) ? record.Value.Span : [];
            BinaryPrimitives.WriteInt32LittleEndian(_block.GetSpan(sizeof(int)), value.Length);
            _block.Advance(sizeof(int));
            _block.Write(value);
            workBytes += LookupBytes + value.Length;
        }

        return workBytes;
    }

    // Aborts the response, and returns true, if the client's permissions have expired or were revoked since the request began.
    private bool AbortIfPermissionsAreLost()
    {
        var hasLostPermissions = exchange.HasLostPermissions();
        if (hasLostPermissions)
        {
            exchange.Abort();
        }

        return hasLostPermissions;
    }

    // Sends what was written, and then waits as long as the rate limit demands for this much work. False if the client is gone.
    private async Task<bool> TryFlushAsync(int workBytes)
    {
        _block.ResetWrittenCount();
        if ((await output.FlushAsync()).IsCompleted || exchange.ClientIsGone)
        {
            return false;
        }

        await backups.ThrottleAsync(workBytes);
        return true;
    }
}
