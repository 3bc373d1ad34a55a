using Flotilla.Calls;
using Flotilla.Calls.Sessions;
using Flotilla.Data;
using Flotilla.Raft;
using Flotilla.Shards.Requests;

namespace Flotilla.Node.Gateways;

/// <summary>
/// Drives client calls to their end. A <see cref="ClientCall"/> is a state machine without I/O. Each of its steps says what to do next:
/// send an attempt to a replica, wait, or finish. This class does the sending and waiting. Thread-safe; never throws.
/// <para>Writes use client sessions, by which shards recognize a retry. Housekeeping is the opening and closing of these sessions. The
/// steps of a write run under the lock of its <see cref="SessionBook"/>. There is one book for the shards of each event loop, so writes to
/// different loops share no lock.</para>
/// </summary>
internal sealed class CallRunner(SessionBooks books, IReplicas replicas) : IDisposable
{
    private readonly Lock[] _gates = [.. books.All.Select(static _ => new Lock())]; // By the number of the book.
    private readonly CancellationTokenSource _ended = new();
    private TaskCompletionSource _sessionChanged = new(TaskCreationOptions.RunContinuationsAsynchronously);

    /// <summary>The process stops, so waiting calls end without an answer.</summary>
    public bool HasEnded => _ended.IsCancellationRequested;

    /// <summary>Executes one call, until it has its <see cref="ClientCall.Outcome"/>.</summary>
    public Task RunAsync(ClientCall call) => FinishAsync(call, Advance(call, null, out var sessionChanged), sessionChanged);

    /// <summary>Steps a call.</summary>
    /// <param name="call">The call.</param>
    /// <param name="outcome">The outcome of its attempt; null if none was under way.</param>
    /// <param name="sessionChanged">Completes when a session is next opened or closed.</param>
    public Step Advance(ClientCall call, in Outcome? outcome, out Task sessionChanged)
    {
        sessionChanged = NextSessionChange;
        if (call is not WriteCall { Book: var book })
        {
            return NextStep(call, in outcome, Now); // Only writes have sessions.
        }

        lock (_gates[book.Number])
        {
            // During shutdown, Now is far in the future, so that every deadline has passed. But a call that opens a session may have been
            // created from that Now, with an even later deadline. Such a call is given its own deadline as the time.
            var now = HasEnded && call.Deadline > Now ? call.Deadline : Now;
            var step = NextStep(call, in outcome, now);
            _ = Housekeep(book);
            return step;
        }
    }

    /// <summary>Makes the attempt for which <see cref="Advance"/> has returned <see cref="Step.Send"/>.</summary>
    public ValueTask<Outcome> RequestAsync(ClientCall call) => replicas.RequestAsync(in call.Target, in call.Attempt);

    /// <summary>Executes the rest of a call, after <see cref="Advance"/> has returned this step and task.</summary>
    public async Task FinishAsync(ClientCall call, Step step, Task sessionChanged)
    {
        while (step != Step.Done)
        {
            if (step == Step.Send)
            {
                step = Advance(call, await RequestAsync(call), out sessionChanged);
            }
            else
            {
                await WaitAsync(call, sessionChanged);
                step = Advance(call, null, out sessionChanged);
            }
        }
    }

    /// <summary>
    /// Executes a batch. Commands for one replica are sent to it together; it executes them in order, and a broken stream loses
    /// only the last ones. Those without an answer then continue one by one for each key, so none overtakes an earlier one of its key.
    /// </summary>
    public async Task RunAsync(CallBatch batch)
    {
        WithEachBook(batch.Shards, static (shard, now) => shard.Begin(now));
        var calls = batch.TakeCalls();
        var attempts = RequestTogether(batch.Shards);
        var others = calls.Count > 0 ? RunTogetherAsync(calls) : Task.CompletedTask; // The commands that are in no shard's batch.
        for (var i = attempts.Length - 1; i >= 0; i--)
        {
            _ = await attempts[i];
        }

        WithEachBook(batch.Shards, static (shard, _) => shard.End());
        if (batch.TakeUnfinished() is { } unfinished)
        {
            var steps = Enumerable.Repeat(Step.Send, unfinished.Count).ToArray();
            var unfinishedCalls = unfinished.ConvertAll(static attempt => attempt.Call);
            await FinishTogetherAsync(unfinishedCalls, steps, [.. unfinished.Select(static attempt => attempt.Outcome)]);
        }

        await others;
    }

    /// <summary>Closes the sessions, for at most <paramref name="timeout"/>. Sessions that are still open then expire.</summary>
    public Task CloseSessionsAsync(TimeSpan timeout)
    {
        List<Task> closings = [];
        foreach (var book in books.All)
        {
            lock (_gates[book.Number])
            {
                book.Close(NodeClock.Now.PlusMs(timeout.TotalMilliseconds));
                closings.AddRange(Housekeep(book));
            }
        }

        return Task.WhenAll(closings);
    }

    /// <summary>Ends every call without an answer at its next pause, because no attempt will get an answer any more.</summary>
    public void Dispose() => _ended.Cancel();

    /// <summary>Waits for a task, at most for this many milliseconds, and not after the process has begun to stop.</summary>
    public async ValueTask UntilAsync(Task task, double ms)
    {
        if (ms > 0 && !task.IsCompleted && !HasEnded)
        {
            var timeout = TimeSpan.FromMilliseconds(Math.Ceiling(Math.Min(ms, int.MaxValue)));
            await task.Within(timeout, _ended.Token).Quietly();
        }
    }

    // When the process stops, every deadline counts as passed.
    private Instant Now => HasEnded ? new Instant(long.MaxValue / 2) : NodeClock.Now;

    // Read it before a step. Otherwise the session that the step waits for could be opened in between, and the call would miss that.
    private Task NextSessionChange => Volatile.Read(ref _sessionChanged).Task;

    private static Step NextStep(ClientCall call, in Outcome? outcome, Instant now)
    {
        if (!outcome.HasValue)
        {
            return call.Next(now);
        }

        ref readonly var known = ref Nullable.GetValueRefOrDefaultRef(in outcome);
        var step = call.Answered(in known, now);
        if (step != Step.Done && call is WriteCall && known.Code == ResultCode.Indeterminate)
        {
            NodeMetrics.WriteRetries.Add(1);
        }

        return step;
    }

    /// <summary>Executes several calls together. Here and below, <c>steps[i]</c> is the next step of <c>calls[i]</c>.</summary>
    private async Task RunTogetherAsync(IReadOnlyList<ClientCall> calls)
    {
        var steps = new Step[calls.Count];
        while (!AdvanceAll(calls, steps, out var sessionChanged))
        {
            await WaitAsync(calls[Array.IndexOf(steps, Step.Wait)], sessionChanged);
        }

        await FinishTogetherAsync(calls, steps, await RequestTogetherAsync(calls, steps));
    }

    /// <summary>Executes the rest of several calls, after their first attempts have had these outcomes.</summary>
    private async Task FinishTogetherAsync(IReadOnlyList<ClientCall> calls, Step[] steps, Outcome?[] outcomes)
    {
        ApplyOutcomes(calls, steps, outcomes);

        // The calls stay together for as long as none of them has to wait.
        while (steps.Contains(Step.Send) && !steps.Contains(Step.Wait))
        {
            ApplyOutcomes(calls, steps, await RequestTogetherAsync(calls, steps));
        }

        if (steps.ContainsAnyExcept(Step.Done))
        {
            await RunByKeyAsync(calls.Where((_, i) => steps[i] != Step.Done));
        }
    }

    // Steps each call that is not done. Returns true if some call is ready to be sent, or if no call has to wait.
    private bool AdvanceAll(IReadOnlyList<ClientCall> calls, Step[] steps, out Task sessionChanged)
    {
        sessionChanged = NextSessionChange;
        StepEach(calls, (i, now) => steps[i] = steps[i] == Step.Done ? Step.Done : calls[i].Next(now));
        return steps.Contains(Step.Send) || !steps.Contains(Step.Wait);
    }

    /// <summary>
    /// Runs a step for the index of each call. The writes of one book are stepped without releasing its lock. Otherwise a session could
    /// open in between, and a write could overtake an earlier one that waits for this session.
    /// </summary>
    private void StepEach(IReadOnlyList<ClientCall> calls, Action<int, Instant> step)
    {
        StepCallsOf(book: null);
        foreach (var book in calls.OfType<WriteCall>().Select(static write => write.Book).Distinct())
        {
            lock (_gates[book.Number])
            {
                StepCallsOf(book);
                _ = Housekeep(book);
            }
        }

        void StepCallsOf(SessionBook? book)
        {
            var now = Now;
            for (var i = 0; i < calls.Count; i++)
            {
                if ((calls[i] as WriteCall)?.Book == book)
                {
                    step(i, now);
                }
            }
        }
    }

    /// <summary>Runs a step of each shard's batch, under the lock of its book.</summary>
    private void WithEachBook(IReadOnlyList<ShardBatch> shards, Action<ShardBatch, Instant> step)
    {
        var now = Now;
        for (var i = 0; i < shards.Count; i++)
        {
            var book = shards[i].Book;
            lock (_gates[book.Number])
            {
                step(shards[i], now);
                _ = Housekeep(book);
            }
        }
    }

    private ValueTask<bool>[] RequestTogether(IReadOnlyList<ShardBatch> shards)
    {
        var attempts = new ValueTask<bool>[shards.Count];
        for (var i = 0; i < attempts.Length; i++)
        {
#pragma warning disable CA2012 // The caller awaits each once.
            attempts[i] = replicas.RequestAsync(shards[i]);
#pragma warning restore CA2012
        }

        for (var i = 0; i < attempts.Length; i++)
        {
            replicas.Flush(in shards[i].Target);
        }

        return attempts;
    }

    /// <summary>Makes one attempt at each call that is ready for one.</summary>
    private async Task<Outcome?[]> RequestTogetherAsync(IReadOnlyList<ClientCall> calls, Step[] steps)
    {
        var attempts = new ValueTask<Outcome>[steps.Length];
        for (var i = 0; i < steps.Length; i++)
        {
#pragma warning disable CA2012 // Each is awaited once.
            attempts[i] = steps[i] == Step.Send ? replicas.RequestAsync(in calls[i].Target, in calls[i].Attempt, more: true) : default;
#pragma warning restore CA2012
        }

        for (var i = 0; i < steps.Length; i++)
        {
            if (steps[i] == Step.Send)
            {
                replicas.Flush(in calls[i].Target);
            }
        }

        // Answers usually arrive in order. Awaiting the last one first therefore suspends this method only once.
        var outcomes = new Outcome?[steps.Length];
        for (var i = steps.Length - 1; i >= 0; i--)
        {
            outcomes[i] = steps[i] == Step.Send ? await attempts[i] : null;
        }

        return outcomes;
    }

    /// <summary>Gives each call that has made an attempt its outcome, and stores the call's next step.</summary>
    private void ApplyOutcomes(IReadOnlyList<ClientCall> calls, Step[] steps, Outcome?[] outcomes) =>
        StepEach(calls, (i, now) => steps[i] = steps[i] == Step.Send ? NextStep(calls[i], in outcomes[i], now) : steps[i]);

    /// <summary>Runs the calls of one key one after the other, and those of different keys in parallel.</summary>
    private Task RunByKeyAsync(IEnumerable<ClientCall> calls) =>
        Task.WhenAll(calls.GroupBy(static call => call.Attempt.Command.Key, SameBytes.Instance).Select(async callsOfKey =>
        {
            foreach (var call in callsOfKey)
            {
                await RunAsync(call);
            }
        }));

    /// <summary>Waits until the call's pause is over, its route has changed, or a session that it waits for may be ready.</summary>
    private ValueTask WaitAsync(ClientCall call, Task sessionChanged)
    {
        var routeChanged = (Task)call.News!;
        return UntilAsync(call.WaitsForSession ? Waits.Any(routeChanged, sessionChanged) : routeChanged, call.WaitMs);
    }

    /// <summary>Opens and closes sessions that are due. Call it under the book's lock.</summary>
    private IReadOnlyList<Task> Housekeep(SessionBook book)
    {
        List<Task>? begun = null;
        while (book.TakeDue() is { } call)
        {
            (begun ??= []).Add(Machine.Current.Pool.Run(() => HousekeepAsync(call)));
        }

        return begun ?? [];
    }

    private async Task HousekeepAsync(ClientCall call)
    {
        await RunAsync(call);
        if (call.Outcome.Code == ResultCode.Ok && call.Attempt.Command.Kind == CommandKind.OpenSession)
        {
            NodeMetrics.SessionsOpened.Add(1);
        }

        Interlocked.Exchange(ref _sessionChanged, new(TaskCreationOptions.RunContinuationsAsynchronously)).SetResult();
    }
}
