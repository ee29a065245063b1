%% Uses eetcd, the Erlang client of RabbitMQ and EMQX, against 127.0.0.1:2379.
%% It prints one line for each check, and crashes if one fails.
-module(eetcd_client).

-export([main/0]).

-define(CLIENT, etcd).
-define(PUTS, 100).
-define(TIMEOUT_MS, 30000).

-spec main() -> no_return().
main() ->
    {ok, _} = application:ensure_all_started(eetcd),
    {ok, _} = eetcd:open(?CLIENT, ["127.0.0.1:2379"]),

    io:format("events: ~b~n", [watch_twice()]),
    io:format("replayed: ~b~n", [replay()]),
    io:format("leader: ~s~n", [campaign()]),
    io:format("error: ~s~n", [error_text()]),
    halt().

%% Each put gives two responses on one stream, which the server has ready at the same moment.
-spec watch_twice() -> non_neg_integer().
watch_twice() ->
    {ok, First, _} = eetcd_watch:watch(?CLIENT, #{key => "key"}),
    {ok, Both, _} = eetcd_watch:watch(?CLIENT, #{key => "key"}, First),
    lists:foreach(fun put_number/1, lists:seq(1, ?PUTS)),
    count_events(Both, 0, 2 * ?PUTS).

%% The past events are ready as soon as the watcher has been created.
-spec replay() -> non_neg_integer().
replay() ->
    {ok, Watch, _} = eetcd_watch:watch(?CLIENT, #{key => "key", start_revision => 1}),
    count_events(Watch, 0, ?PUTS).

-spec put_number(pos_integer()) -> ok.
put_number(Number) ->
    {ok, _} = eetcd_kv:put(?CLIENT, "key", integer_to_list(Number)),
    ok.

-spec count_events(map(), non_neg_integer(), pos_integer()) -> non_neg_integer().
count_events(_, Count, Expected) when Count >= Expected ->
    Count;
count_events(Watch, Count, Expected) ->
    receive
        Message ->
            case eetcd_watch:watch_stream(Watch, Message) of
                {ok, Next, #{events := Events}} ->
                    count_events(Next, Count + length(Events), Expected);
                {more, Next} ->
                    count_events(Next, Count, Expected);
                unknown ->
                    count_events(Watch, Count, Expected)
            end
    after ?TIMEOUT_MS ->
        Count
    end.

%% eetcd recognizes the end of this call only by its exact trailers.
-spec campaign() -> binary().
campaign() ->
    {ok, #{'ID' := Lease}} = eetcd_lease:grant(?CLIENT, 600),
    {ok, Call} = eetcd_election:campaign_request(?CLIENT, <<"election">>, Lease, <<"value">>),
    receive
        Message ->
            {ok, #{campaign := #{name := Name}}} = eetcd_election:campaign_response(Call, Message),
            Name
    after ?TIMEOUT_MS ->
        error(timeout)
    end.

%% eetcd does not decode the text.
-spec error_text() -> binary().
error_text() ->
    {error, {grpc_error, #{'grpc-message' := Text}}} = eetcd_kv:put(?CLIENT, "", "value"),
    Text.
