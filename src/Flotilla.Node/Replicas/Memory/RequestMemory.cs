namespace Flotilla.Node.Replicas.Memory;

/// <summary>
/// Limits the bytes of all requests and answers under way with clients (docs/internals/overload.md). Only long values and pages of a
/// listing count, so small requests cost nothing. If the limit is reached, clients that do not read their answers are disconnected before
/// other clients are refused. Thread-safe.
/// </summary>
/// <param name="maxBytes">The limit in bytes.</param>
/// <param name="clock">Tells how long answers have waited; null for that of this machine.</param>
[System.Diagnostics.CodeAnalysis.SuppressMessage(
    "Design",
    "CA1001:Types that own disposable fields should be disposable",
    Justification = "It lives as long as its process, and nobody asks the semaphore for a handle.")]
public sealed class RequestMemory(long maxBytes, TimeProvider? clock = null)
{
    /// <summary>Values and pages up to this many bytes are not counted, because the limit on requests also limits them.</summary>
    public const int Small = 32 << 10;

    /// <summary>The most bytes of a page while it is copied from the records and written as JSON.</summary>
    private const long PageBytes = 4 << 20;

    private const int MaxConcurrentPages = 64;
    private const int DrainPollMs = 1;

    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(5);

    /// <summary>A client whose answer has been unread for this long is disconnected if that avoids refusing another's request.</summary>
    private static readonly TimeSpan StalledForRefusal = TimeSpan.FromSeconds(2);

    /// <summary>A client whose answer has been unread for this long is disconnected if that avoids disconnecting another.</summary>
    private static readonly TimeSpan StalledForDisconnect = TimeSpan.FromMilliseconds(250);

    private readonly TimeProvider _clock = clock ?? Machine.Current;
    private readonly Lock _gate = new();
    private readonly LinkedList<UnreadAnswer> _unread = []; // The oldest first.
    private readonly SemaphoreSlim _pagePermits = new((int)Math.Clamp(maxBytes / PageBytes, 1, MaxConcurrentPages));
    private long _held;

    /// <summary>The limit in bytes.</summary>
    public long MaxBytes => maxBytes;

    /// <summary>The bytes in use.</summary>
    public long Held => Interlocked.Read(ref _held);

    /// <summary>
    /// Waits until a page of records may be read. Only some are read at once, and waiting ones need no memory. Dispose the result when
    /// the page is copied into the answer. Null after 5 s: refuse the request.
    /// </summary>
    public async ValueTask<IDisposable?> BeginPageAsync(CancellationToken cancellation = default)
    {
        // The semaphore's own wait with a timeout or a token would bypass Machine.Current.
        var permit = _pagePermits.WaitAsync(CancellationToken.None);
        await permit.Within(Timeout, cancellation).Quietly();
        if (permit.IsCompleted)
        {
            await LetAnswersDrainAsync();
            return new PagePermit(_pagePermits);
        }

        // The wait can't be cancelled, so the semaphore will still grant a permit. That permit must then be released.
        _ = ReleaseWhenGrantedAsync();
        cancellation.ThrowIfCancellationRequested();
        return null;

        async Task ReleaseWhenGrantedAsync()
        {
            await permit;
            _pagePermits.Release();
        }
    }

    /// <summary>Reserves bytes, which the caller must return. Returns false, and changes nothing, if the limit is reached.</summary>
    public bool TryTake(long bytes) => TryTake(bytes, maxBytes);

    /// <summary>Reserves bytes under a lower limit. The caller must return them. Returns false if the limit is reached.</summary>
    public bool TryTake(long bytes, long limit) => TryTake(bytes, limit, StalledForRefusal);

    /// <summary>Reserves bytes for an answer that can no longer be refused. If that fails, its client must be disconnected.</summary>
    public bool TryTakeForAnswer(long bytes) => TryTake(bytes, maxBytes, StalledForDisconnect);

    /// <summary>Reserves bytes beyond the limit, unless that is exceeded already. So only one such answer at a time exceeds it.</summary>
    public bool TryOverdraw(long bytes) => TryTake(bytes, maxBytes + bytes, StalledForDisconnect);

    /// <summary>
    /// Like <see cref="TryTakeForAnswer"/>, but leaves a quarter of the memory to requests. Thousands of clients may stall at the same
    /// moment, and must not get writes refused.
    /// </summary>
    public bool TryTakeForStalled(long bytes) => TryTake(bytes, maxBytes / 4 * 3, StalledForDisconnect);

    /// <summary>Reserves bytes even beyond the limit, for an answer whose memory was promised before its request ran.</summary>
    public void Take(long bytes) => Interlocked.Add(ref _held, bytes);

    /// <summary>Registers an answer that is waiting for its client to read it, until the result is disposed.</summary>
    /// <param name="bytes">Returns how much the client has reserved. Called from any thread.</param>
    /// <param name="disconnect">Makes the client free those bytes soon. Called from any thread, but not after the result is
    /// disposed.</param>
    /// <param name="isSpared">Spares the client from being disconnected for others, as long as all spared clients together hold at most
    /// half of the memory.</param>
    public IDisposable AwaitClient(Func<long> bytes, Action disconnect, bool isSpared = false)
    {
        lock (_gate)
        {
            var unread = new UnreadAnswer(this, _clock.GetTimestamp(), bytes, disconnect) { IsSpared = isSpared };
            unread.Node = _unread.AddLast(unread);
            return unread;
        }
    }

    /// <summary>Returns reserved bytes.</summary>
    public void Return(long bytes) => Interlocked.Add(ref _held, -bytes);

    /// <summary>
    /// Waits while memory is short because clients are still reading their answers. The kernel takes only a small part of an answer, so
    /// more pages would pile up here until those clients are disconnected. Clients that have stalled are not waited for.
    /// </summary>
    private async ValueTask LetAnswersDrainAsync()
    {
        var began = Machine.Current.GetTimestamp();
        while (Held > maxBytes / 2 && HasRecentAnswer() && Machine.Current.GetElapsedTime(began) < StalledForRefusal)
        {
            await Machine.Current.Delay(DrainPollMs);
        }
    }

    private bool HasRecentAnswer()
    {
        lock (_gate)
        {
            return _unread.Last is { Value: var newest } && _clock.GetElapsedTime(newest.Since) < StalledForRefusal;
        }
    }

    private bool TryTake(long bytes, long limit, TimeSpan minUnreadTime)
    {
        var excess = Interlocked.Add(ref _held, bytes) - limit;
        if (excess <= 0 || TryDisconnect(excess, minUnreadTime))
        {
            return true;
        }

        Return(bytes);
        return false;
    }

    /// <summary>
    /// Disconnects the clients whose answers have been unread longest, if together they hold the missing bytes. Otherwise it disconnects
    /// nobody, and returns false. The clients return their bytes a moment later.
    /// </summary>
    private bool TryDisconnect(long missingBytes, TimeSpan minUnreadTime)
    {
        lock (_gate)
        {
            List<UnreadAnswer> chosen = [];
            var sparedBytesLeft = maxBytes / 2; // What the spared clients may still hold together.
            for (var node = _unread.First; missingBytes > 0 && node is not null; node = node.Next)
            {
                var answer = node.Value;
                if (_clock.GetElapsedTime(answer.Since) < minUnreadTime)
                {
                    break;
                }

                var held = answer.Bytes();
                if (answer.IsSpared && held <= sparedBytesLeft)
                {
                    sparedBytesLeft -= held;
                }
                else if (held > 0)
                {
                    chosen.Add(answer);
                    missingBytes -= held;
                }
            }

            if (missingBytes > 0)
            {
                return false;
            }

            foreach (var unread in chosen)
            {
                unread.Dispose();
                unread.Disconnect();
            }

            return true;
        }
    }

    private sealed class UnreadAnswer(RequestMemory memory, long since, Func<long> bytes, Action disconnect) : IDisposable
    {
        public LinkedListNode<UnreadAnswer>? Node { get; set; }

        public bool IsSpared { get; init; }

        public long Since => since;

        public Func<long> Bytes => bytes;

        public Action Disconnect => disconnect;

        public void Dispose()
        {
            lock (memory._gate)
            {
                Node?.List?.Remove(Node);
            }
        }
    }

    private sealed class PagePermit(SemaphoreSlim pages) : IDisposable
    {
        public void Dispose() => pages.Release();
    }
}
