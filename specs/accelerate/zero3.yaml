# Weights, gradients and optimiser split over the GPUs by DeepSpeed (pip install deepspeed):
#   accelerate launch --config_file specs/accelerate/zero3.yaml -m refinery train SPEC
# Not for ewc, l2sp, probes and compared gradients, which look at whole weights and say so.
compute_environment: LOCAL_MACHINE
distributed_type: DEEPSPEED
deepspeed_config:
  deepspeed_multinode_launcher: standard
  zero_stage: 3
  offload_optimizer_device: none
  offload_param_device: none
  zero3_init_flag: false
  zero3_save_16bit_model: true # else the finished weights cannot be gathered
num_machines: 1
machine_rank: 0
num_processes: 8 # GPUs of this machine
mixed_precision: bf16
main_training_function: main
rdzv_backend: static
same_network: true
use_cpu: false
